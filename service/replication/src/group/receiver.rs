//! Handling of incoming peer messages, and the network adapter through which openraft sends its messages.

use std::{future::Future, io::Cursor, iter::repeat};

use bytes::Bytes;
use openraft::{
    BasicNode, RaftNetwork, RaftNetworkFactory, ServerState, Snapshot, Vote,
    error::{Fatal, InstallSnapshotError, RPCError, RaftError, ReplicationClosed, StreamingError},
    network::{Backoff, RPCOption},
    raft::{
        AppendEntriesRequest, AppendEntriesResponse, InstallSnapshotRequest, InstallSnapshotResponse, SnapshotResponse,
        VoteRequest, VoteResponse,
    },
};

use super::{
    Group, RaftTiming,
    links::{GroupLinks, Peer, Seat, Task},
    message_parts::Progress,
};
use crate::{
    MessageError, SubmitError, Unreachable,
    failpoints::{self, Failpoint},
    log::{self, LogId},
    message::{self, ElectionMessage, Message, NodeRequest, RaftMessage, Response},
    types::TypeConfig,
};

impl Group {
    /// Handles a peer's message and returns the encoded response.
    pub(crate) async fn receive(&self, message: &Bytes) -> Result<Bytes, MessageError> {
        let (request, body) = message::decode::<NodeRequest>(message)?;
        if self.links.seat() != Seat::Asks {
            self.record_leader(request.leads);
        }
        // openraft's queue is unbounded, so every retry would stay in memory until the disk responds.
        if self.links.stalled_for().is_some() {
            return Err(MessageError::NotReady(SubmitError::Stalled.to_string()));
        }
        let (message, body) = match request.message {
            Message::Part(part) => match self.parts.add(request.from, part, &body)? {
                Progress::Received(received) => return message::encode(&Response::Received(received), &[]),
                Progress::Complete(whole) => {
                    let (request, body) = message::decode::<NodeRequest>(&whole)?;
                    (request.message, body)
                }
            },
            message => (message, body),
        };
        let response = match message {
            Message::Raft(message) => {
                self.check_seat(matches!(message, RaftMessage::Vote(_)))?;
                if matches!(&message, RaftMessage::Vote(vote) if self.links.prefers_longer(vote.last_log_id)) {
                    return Err(MessageError::NotReady("another node has a longer log".into()));
                }
                self.receive_raft(message, &body).await?
            }
            Message::Election(message) => self.receive_election(message).await?,
            Message::File(request) => {
                let (response, piece) = self.files.handle_request(request).await;
                return message::encode(&Response::File(response), &piece);
            }
            Message::Part(_) => return Err(message::invalid("message parts cannot be nested")),
        };
        message::encode(&response, &[])
    }

    /// Counts a message as a leader heartbeat if its sender is the leader of the current term or a newer term.
    fn record_leader(&self, leads: Option<u64>) {
        let term = self.raft.server_metrics().borrow().vote.leader_id.term;
        if leads.is_some_and(|leads| leads >= term) {
            self.links.record_leader_contact();
        }
    }

    async fn receive_raft(&self, message: RaftMessage, body: &Bytes) -> Result<Response, MessageError> {
        match message {
            RaftMessage::Append { vote, prev: prev_log_id, committed: leader_commit } => {
                let entries = log::decode_entries(body).ok_or_else(|| message::invalid("malformed log entries"))?;
                let first = entries.first().map(|entry| entry.log_id.index);
                if first.is_some_and(|first| first != prev_log_id.map_or(0, |prev| prev.index + 1)) {
                    return Err(message::invalid("the log entries do not follow the previous entry"));
                }
                let request = AppendEntriesRequest { vote, prev_log_id, entries, leader_commit };
                let done: AppendEntriesResponse<u64> = self.raft.append_entries(request).await.map_err(stopping)?;
                Ok(Response::Append(done))
            }
            RaftMessage::Vote(request) => Ok(Response::Vote(self.raft.vote(request).await.map_err(stopping)?)),
            RaftMessage::Snapshot { vote, meta } => {
                let members = meta.last_membership.nodes().map(|(_, node)| node.addr.clone());
                let others = members.filter(|name| name != self.links.name());
                self.catch_up.prepare(others, body).await.map_err(|why| MessageError::NotReady(why.to_string()))?;
                let snapshot = Snapshot { meta, snapshot: Box::new(Cursor::new(body.to_vec())) };
                let done = self.raft.install_full_snapshot(vote, snapshot).await;
                Ok(Response::Snapshot(done.map_err(stopping)?))
            }
        }
    }

    /// Rejects votes and log entries that this node is not yet allowed to handle after a restart.
    fn check_seat(&self, is_vote: bool) -> Result<(), MessageError> {
        match self.links.seat() {
            Seat::Taken => Ok(()),
            Seat::Receives if !is_vote => Ok(()),
            _ => Err(MessageError::NotReady("this node has restarted and must contact the other nodes first".into())),
        }
    }

    /// Handles an election message. The response goes through openraft, which blocks while the disk hangs, so a node
    /// with a hung disk appears to be down.
    async fn receive_election(&self, message: ElectionMessage) -> Result<Response, MessageError> {
        match message {
            ElectionMessage::Ping { term } => {
                self.check_seat(false)?;
                let follows = self.raft.with_raft_state(move |state| state.vote_ref().leader_id.term <= term).await;
                follows.map(Response::Election).map_err(stopping)
            }
            ElectionMessage::Poll { last, knows_doubt } => {
                self.check_seat(true)?;
                self.raft.with_raft_state(|_| ()).await.map_err(stopping)?;
                let would_vote = self.would_vote(last).await;
                let is_in_doubt = would_vote && knows_doubt && self.links.is_in_doubt();
                Ok(if is_in_doubt { Response::InDoubt } else { Response::Election(would_vote) })
            }
            ElectionMessage::Stand { term } => {
                self.check_seat(true)?;
                self.take_over(term);
                Ok(Response::Election(true))
            }
            ElectionMessage::Return { node } => {
                self.raft.with_raft_state(|_| ()).await.map_err(stopping)?;
                Ok(Response::Standing(self.standing(node).await))
            }
        }
    }

    /// Returns whether this node would vote for a candidate whose log ends at `last`. It would if it is not hearing
    /// from a leader and has no newer entries.
    async fn would_vote(&self, last: Option<log::LogId>) -> bool {
        let now = self.raft.server_metrics().borrow().clone();
        if last < self.raft.data_metrics().borrow().last_log || self.links.prefers_longer(last) {
            return false;
        }
        if now.state == ServerState::Leader {
            return self.links.is_silent();
        }
        // Shorten the election timeout by half a heartbeat, because the leader's last heartbeat may have reached the
        // candidate slightly earlier than it reached this node.
        let RaftTiming { heartbeat, patience } = self.links.timing();
        let hears_leader = self.links.last_leader_contact().elapsed() < patience.saturating_sub(heartbeat / 2);
        !hears_leader || self.links.leader_is_gone(&now).await
    }
}

fn stopping(_: impl std::error::Error) -> MessageError {
    MessageError::Stopping
}

// The following implementations let openraft send its Raft messages over the connections between nodes.

type RpcError<E = openraft::error::Infallible> = RPCError<u64, BasicNode, RaftError<u64, E>>;

impl RaftNetworkFactory<TypeConfig> for GroupLinks {
    type Network = RaftLink;

    async fn new_client(&mut self, target: u64, node: &BasicNode) -> RaftLink {
        RaftLink::new(self.clone(), Peer { id: target, name: node.addr.clone() })
    }
}

/// Sends openraft's messages to one peer.
///
/// openraft waits at most one heartbeat interval for each append, then drops the future and retries. This link
/// therefore sends the message in a separate task, and the retry waits for that same task.
pub(crate) struct RaftLink {
    links: GroupLinks,
    to: Peer,
    append: Option<InFlightAppend>,
}

struct InFlightAppend {
    vote: Vote<u64>,
    prev: Option<LogId>,
    last: LogId,
    task: Task<Result<Response, Unreachable>>,
}

impl InFlightAppend {
    /// Returns whether this in-flight append carries a prefix of the entries in `request`, which ends at `last`.
    fn is_prefix_of(&self, request: &AppendEntriesRequest<TypeConfig>, last: LogId) -> bool {
        let is_beginning = self.prev == request.prev_log_id && self.last <= last;
        self.vote == request.vote && is_beginning && !failpoints::active(Failpoint::AppendBegunAnew)
    }
}

impl RaftLink {
    fn new(links: GroupLinks, to: Peer) -> Self {
        Self { links, to, append: None }
    }

    fn start(&self, message: RaftMessage, body: Vec<u8>) -> Task<Result<Response, Unreachable>> {
        let links = self.links.clone();
        let to = self.to.clone();
        self.links.spawn(async move { links.deliver(&to, Message::Raft(message), &body).await })
    }

    fn start_append(
        &self,
        request: &AppendEntriesRequest<TypeConfig>,
        last: LogId,
    ) -> Result<InFlightAppend, Unreachable> {
        let vote = request.vote;
        let prev = request.prev_log_id;
        let body = log::encode_entries(&request.entries).map_err(Unreachable::new)?;
        let task = self.start(RaftMessage::Append { vote, prev, committed: request.leader_commit }, body);
        Ok(InFlightAppend { vote, prev, last, task })
    }

    async fn send_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        last: LogId,
    ) -> Result<AppendEntriesResponse<u64>, Unreachable> {
        let append = match self.append.take().filter(|append| append.is_prefix_of(&request, last)) {
            Some(append) => append,
            None => self.start_append(&request, last)?,
        };
        // Free the request before waiting for the response. Its log entries may be large, and the sending task already
        // has an encoded copy.
        drop(request);
        let append = self.append.insert(append);
        let result = append.task.result().await;
        let sent = append.last;
        self.append = None;
        match result?? {
            Response::Append(AppendEntriesResponse::Success) if sent < last => {
                Ok(AppendEntriesResponse::PartialSuccess(Some(sent)))
            }
            Response::Append(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }

    async fn send_heartbeat(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendEntriesResponse<u64>, Unreachable> {
        let AppendEntriesRequest { vote, prev_log_id: prev, leader_commit: committed, .. } = request;
        match self.start(RaftMessage::Append { vote, prev, committed }, Vec::new()).result().await?? {
            Response::Append(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }

    async fn send_snapshot(
        &self,
        vote: Vote<u64>,
        snapshot: Snapshot<TypeConfig>,
    ) -> Result<SnapshotResponse<u64>, Unreachable> {
        let message = RaftMessage::Snapshot { vote, meta: snapshot.meta };
        match self.start(message, snapshot.snapshot.into_inner()).result().await?? {
            Response::Snapshot(response) => Ok(response),
            other => Err(unexpected(&other)),
        }
    }
}

fn unexpected(response: &Response) -> Unreachable {
    Unreachable::new(format!("unexpected response {response:?}"))
}

fn unreachable(why: &Unreachable) -> openraft::error::Unreachable {
    openraft::error::Unreachable::new(why)
}

impl RaftNetwork<TypeConfig> for RaftLink {
    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendEntriesResponse<u64>, RpcError> {
        if !self.links.replicates() {
            return Err(unreachable(&Unreachable::new("this primary is not sending messages")).into());
        }
        let last = request.entries.last().map(|entry| entry.log_id);
        let done = match last {
            Some(last) => self.send_entries(request, last).await,
            None => self.send_heartbeat(request).await,
        };
        done.map_err(|why| unreachable(&why).into())
    }

    async fn install_snapshot(
        &mut self,
        _request: InstallSnapshotRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<InstallSnapshotResponse<u64>, RpcError<InstallSnapshotError>> {
        // openraft uses `full_snapshot` instead of this method.
        Err(unreachable(&Unreachable::new("snapshots must be sent in one piece")).into())
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote<u64>,
        snapshot: Snapshot<TypeConfig>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<u64>, StreamingError<TypeConfig, Fatal<u64>>> {
        tokio::select! {
            closed = cancel => Err(closed.into()),
            done = self.send_snapshot(vote, snapshot) => done.map_err(|why| unreachable(&why).into()),
        }
    }

    async fn vote(&mut self, request: VoteRequest<u64>, _option: RPCOption) -> Result<VoteResponse<u64>, RpcError> {
        let done = match self.start(RaftMessage::Vote(request), Vec::new()).result().await {
            Ok(Ok(Response::Vote(response))) => Ok(response),
            Ok(Ok(other)) => Err(unexpected(&other)),
            Ok(Err(why)) | Err(why) => Err(why),
        };
        done.map_err(|why| unreachable(&why).into())
    }

    fn backoff(&self) -> Backoff {
        Backoff::new(repeat(self.links.timing().heartbeat))
    }
}
