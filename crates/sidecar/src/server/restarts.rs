//! Refuses a workload that has received locked data from an earlier sidecar process (D243).
//!
//! A restarted sidecar has forgotten its service. The host could otherwise lead it to a copy that locks no result, and
//! collect there what the workload computes from the rows that it still has.

use axum::{
    extract::{Request, State},
    http::{HeaderValue, StatusCode},
    middleware::Next,
    response::Response,
};

use super::refuse;
use crate::CleanRoom;

/// The header with the process's ID. Responses have it once locked data has arrived, and the SDKs then send it back.
const HEADER: &str = "x-cgs-sidecar-process";

pub(super) fn process_id() -> std::io::Result<HeaderValue> {
    let random: [u8; 16] = crypto::random_bytes().map_err(std::io::Error::other)?;
    HeaderValue::try_from(hex::encode(random)).map_err(std::io::Error::other)
}

pub(super) async fn check(
    State((room, id)): State<(CleanRoom, HeaderValue)>,
    request: Request,
    next: Next,
) -> Response {
    if request.headers().get(HEADER).is_some_and(|known| *known != id) {
        let message = "The sidecar has restarted since this workload received locked data. Restart the workload.";
        return refuse(StatusCode::CONFLICT, "SidecarRestarted", message);
    }
    let mut response = next.run(request).await;
    if room.link().has_locked_data() {
        response.headers_mut().insert(HEADER, id);
    }
    response
}
