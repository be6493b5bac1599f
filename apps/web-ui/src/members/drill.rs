//! Runs the member's recovery drill when it joins or opens the service.

use agent::Session;
use tasks::members::{drill, share_key::ShareKeySource};

use crate::{owner::failed, state::Site, user::current_user};

/// Runs the drill if it is due. A portal's users have no access to the recovery key. A failure is only logged, because
/// the inbox asks for a drill that is missing.
pub(crate) async fn run_if_due(site: &Site, session: &Session) {
    let Some((profiles, profile)) = site.agent.profile().filter(|_| current_user().is_none()) else {
        return;
    };
    let key = ShareKeySource {
        profiles: &profiles,
        profile: &profile,
        file: None,
        passphrase: client::passphrase_without_prompt,
    };
    let drilling = session.signed(|service| async move { drill::run_if_due(&service, key).await.map_err(failed) });
    if let Err(why) = Box::pin(drilling).await {
        tracing::warn!(why = why.message(), "the recovery drill failed");
    }
}
