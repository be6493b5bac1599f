//! Shows the state of the clean rooms that `cgs room start` runs.

use hosting::rooms::hosted::{HostedRoom, HostedRooms};
use tasks::format_timestamp;

use crate::{
    context::Context,
    output::{one_line, quoted},
};

pub(crate) fn read(context: &Context) -> Option<HostedRooms> {
    HostedRooms::read(&context.active_profile().ok()?)
}

/// Describes each clean room, or `only` that of one contract.
pub(crate) fn text(hosted: &HostedRooms, only: Option<&str>, context: &Context) -> String {
    if !hosted.running {
        let command = context.command(&format!("room start{}", hosted.options));
        return format!("your turn: start this machine's clean rooms again\n  {command}\n");
    }
    let error = hosted.error.iter().map(|why| format!("this machine cannot start clean rooms: {}\n", one_line(why)));
    let is_shown = |contract: &str| only.is_none_or(|only| only == contract);
    let rooms = hosted.rooms.iter().filter(|(contract, _)| is_shown(contract));
    let unvoted = hosted.unvoted.iter().filter(|contract| is_shown(contract)).map(|contract| {
        format!("clean room {}: not running, because you have not voted for its policy\n", one_line(contract))
    });
    error.chain(rooms.map(|(contract, room)| room_text(room, contract))).chain(unvoted).collect()
}

fn room_text(room: &HostedRoom, contract: &str) -> String {
    let state = match room.retry_at {
        Some(time) => format!("has failed, and starts again at {}", format_timestamp(time)),
        None => format!("running since {}", format_timestamp(room.started_at)),
    };
    let mut text = format!("clean room {}: {state}\n", one_line(contract));
    if let Some(error) = &room.last_error {
        text += &format!("  last error (log: {}):\n{}", room.log.display(), quoted(error));
    }
    text
}
