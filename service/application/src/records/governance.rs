//! Views of the records that governance and the constitution write about members, proposals and the service.

use protocol::json_record;
use serde_json::{Map, Value};

json_record! {
    /// A member's record in `members.info`.
    pub(crate) struct MemberRecord<'a> {
        status: Option<&'a str> = "status",
        member_data: Option<&'a Value> = "member_data",
    }
}

impl MemberRecord<'_> {
    pub(crate) fn is_active(&self) -> bool {
        self.status == Some("Active")
    }

    /// Returns whether the member was admitted, but has not activated its membership yet.
    pub(crate) fn awaits_activation(&self) -> bool {
        self.status == Some("Accepted")
    }
}

json_record! {
    /// A member's latest acknowledgement in `members.acks`.
    pub(crate) struct AckRecord<'a> {
        /// The base64-encoded COSE message, which is absent until the member has signed.
        signed_request: Option<&'a str> = "cose_sign1_req",
    }
}

json_record! {
    /// The state of a governance proposal in `proposals_info`.
    pub(crate) struct ProposalRecord<'a> {
        state: &'a Value = "state",
        proposer_id: Option<&'a str> = "proposer_id",
        /// The ballots so far, by member ID.
        ballots: Option<&'a Map<String, Value>> = "ballots",
        /// The votes that decided the proposal, by member ID.
        final_votes: Option<&'a Map<String, Value>> = "final_votes",
    }
}

impl ProposalRecord<'_> {
    pub(crate) fn is_open(&self) -> bool {
        self.state == "Open"
    }

    pub(crate) fn is_accepted(&self) -> bool {
        self.state == "Accepted"
    }
}

json_record! {
    /// The service's record in `service.info`.
    pub(crate) struct ServiceRecord<'a> {
        status: Option<&'a str> = "status",
        /// The PEM-encoded service certificate.
        certificate: Option<&'a str> = "cert",
    }
}

json_record! {
    /// The record of a disaster recovery. A member's confirmation of a recovery has only `create_transaction_id`.
    pub(crate) struct RecoveryRecord<'a> {
        /// The first transaction of the recovered service.
        create_transaction_id: Option<&'a str> = "createTransactionId",
        /// The last transaction that was recovered.
        last_transaction_id: Option<&'a str> = "lastTransactionId",
        /// Whether a successor continued the complete ledger.
        is_handover: bool = "handover",
    }
}

json_record! {
    /// The record of a member that is asked to confirm a restart.
    pub(crate) struct WitnessRecord<'a> {
        /// The number of the restart.
        counter: Option<&'a Value> = "counter",
        /// The member's signed confirmation.
        request: Option<&'a Value> = "request",
    }
}

impl WitnessRecord<'_> {
    pub(crate) fn has_confirmed(&self) -> bool {
        self.request.is_some()
    }
}

json_record! {
    /// The record of a proposal whose decision waits for absent members.
    pub(crate) struct WaitRecord<'a> {
        members: &'a [Value] = "members",
        until: &'a Value = "until",
    }
}
