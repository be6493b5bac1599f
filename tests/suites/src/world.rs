//! A test fixture: an open service with every kind of data and every kind of caller.

use serde_json::{Value, json};

use crate::{
    Api, ApiResponse, CleanRoom, Consortium, KeyFolder, Member, Node, Result, Settings, TokenKey, action, scratch,
};

/// An issuer whose tokens the service treats as Microsoft account tokens. Its keys are set by vote, so the node never
/// fetches them.
const ISSUER: &str = "https://login.microsoftonline.com/common/v2.0";
const KID: &str = "k1";
const TENANT: &str = "t1";
/// ID of the user who authenticates with a token.
const USER: &str = "u1";

/// An open service that contains:
///
/// - the contract `c`, whose policy accepts [`CleanRoom::genuine`] and the user's tokens, and the contract `d`, whose
///   policy cannot be satisfied;
/// - approved but not yet generated keys for tokens, signatures and the CA of `c`;
/// - the accepted member document `md`, and the user document `ud`, which the first member accepted;
/// - the open user proposals `p-withdrawn` and `p-decided`, whose proposer and approver is the first member;
/// - the invitation `i`, for tokens whose subject is `invitee`, and the invitation `i-other`.
pub struct World {
    pub node: Node,
    /// The voting members, all of which are Active.
    pub consortium: Consortium,
    /// An invited member, whose status is still Accepted.
    pub invited: Member,
    /// A member that has been removed from the consortium.
    pub removed: Member,
    /// A user who authenticates with a certificate.
    pub user: Member,
    /// An identity that is not registered with the service.
    pub stranger: Member,
    /// The clean room that the policy of contract `c` accepts.
    pub room: CleanRoom,
    tokens: TokenKey,
}

impl World {
    /// Starts a node in the scratch directory `name` and populates the service.
    ///
    /// # Errors
    /// If the service rejects a request.
    pub async fn start(name: &str) -> Result<Self> {
        let directory = scratch(name)?;
        let keys = KeyFolder::generate(&directory.join("keys"))?;
        let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
        node.start().await?;
        Self::from_node(node, &keys).await
    }

    /// Opens and populates the service on a newly started node.
    ///
    /// # Errors
    /// If the service rejects a request.
    pub async fn from_node(node: Node, keys: &KeyFolder) -> Result<Self> {
        let consortium = Consortium::from_keys(keys)?;
        consortium.activate_and_open(&node).await?;
        let person = |name: &str| Member::create(keys.path(), name);
        let invited = person("invited")?;
        let removed = person("removed")?;
        let user = person("user")?;
        let stranger = person("stranger")?;
        let room = CleanRoom::genuine()?;
        let tokens = TokenKey::ec()?;
        let world = Self { node, consortium, invited, removed, user, stranger, room, tokens };
        world.agree_on_contracts().await?;
        world.add_members_and_users().await?;
        world.write_documents().await?;
        Ok(world)
    }

    /// Creates a token from the trusted issuer with the user's claims. Entries in `claims` override the defaults.
    ///
    /// # Errors
    /// If signing fails.
    pub fn token(&self, claims: &Value) -> Result<String> {
        let mut all = json!({"oid": USER, "tid": TENANT, "sub": "s1"});
        for (name, value) in claims.as_object().into_iter().flatten() {
            all[name] = value.clone();
        }
        self.tokens.token(KID, ISSUER, &all)
    }

    /// Returns the ID of the user who authenticates with a token.
    #[must_use]
    pub fn user_id(&self) -> &'static str {
        USER
    }

    /// Creates an HTTP client that authenticates as the first member.
    ///
    /// # Errors
    /// See [`Node::api`].
    pub fn member(&self) -> Result<Api> {
        self.node.api(Some(self.consortium.first()))
    }

    /// Submits a proposal with these actions, and votes until it is accepted.
    ///
    /// # Errors
    /// See [`Consortium::pass`].
    pub async fn pass(&self, actions: &[Value]) -> Result<String> {
        self.consortium.pass(&self.node.api(None)?, actions).await
    }

    /// Adds claims to the attestation policy of contract `c`.
    ///
    /// # Errors
    /// See [`Self::pass`].
    pub async fn allow(&self, kind: &str, claims: &Value) -> Result<String> {
        self.pass(&[policy("c", kind, claims)]).await
    }

    /// Generates the token, signing and CA keys that the members approved.
    ///
    /// # Errors
    /// If the service rejects a request.
    pub async fn generate_keys(&self) -> Result<()> {
        for of in ["oidc", "signing", "contracts/c/ca"] {
            self.member()?.post(&format!("/app/{of}/generateSigningKey")).await?.expect_status(200)?;
        }
        Ok(())
    }

    async fn agree_on_contracts(&self) -> Result<()> {
        let contract = |id: &str| action("set_contract", &json!({"contractId": id, "contract": {"data": "text"}}));
        let api = self.member()?;
        for id in ["c", "d"] {
            api.put(&format!("/app/contracts/{id}"), &json!({"data": "text"})).await?.expect_status(200)?;
        }
        self.pass(&[contract("c"), contract("d")]).await?;
        let host_data = "x-ms-sevsnpvm-hostdata";
        self.pass(&[
            policy("c", "snp-caci", &json!({host_data: self.room.host_data})),
            policy("c", "jwt", &json!({"oid": USER, "tid": TENANT})),
            policy("d", "snp-caci", &json!({host_data: "11".repeat(32)})),
            action("enable_oidc_issuer", &json!({"kid": "tokens"})),
            action("enable_signing", &json!({"kid": "signatures"})),
            action("enable_ca", &json!({"contractId": "c"})),
        ])
        .await
        .map(|_| ())
    }

    async fn add_members_and_users(&self) -> Result<()> {
        let certificate = |person: &Member| std::fs::read_to_string(&person.certificate_file);
        let member = |person| Ok::<_, std::io::Error>(action("set_member", &json!({"cert": certificate(person)?})));
        let invitation = |id: &str, subject: &str| {
            let claims = json!({"sub": subject});
            let arguments = json!({"invitationId": id, "type": "add", "accountType": "microsoft", "claims": claims});
            action("set_user_invitation_by_jwt_claims", &arguments)
        };
        let identity = json!({"id": USER, "accountType": "microsoft", "data": {"tenantId": TENANT}});
        let user = json!({"cert": certificate(&self.user)?, "user_data": {"tenantId": TENANT}});
        self.pass(&[
            action(
                "set_jwt_issuer",
                &json!({"issuer": ISSUER, "any_audience": true, "jwks": {"keys": [self.tokens.jwk(KID)?]}}),
            ),
            action("set_user_identity", &identity),
            action("set_user", &user),
            invitation("i", "invitee"),
            invitation("i-other", "somebody else"),
            member(&self.removed)?,
            member(&self.invited)?,
        ])
        .await?;
        self.pass(&[action("remove_member", &json!({"member_id": self.removed.id}))]).await.map(|_| ())
    }

    async fn write_documents(&self) -> Result<()> {
        let api = self.member()?;
        let draft = json!({"contractId": "c", "data": "text"});
        api.put("/app/contracts/c/memberdocuments/md", &draft).await?.expect_status(200)?;
        self.pass(&[action("set_member_document", &json!({"documentId": "md", "document": draft}))]).await?;
        for (document, proposal) in [("ud", "p-ud"), ("ud2", "p-withdrawn"), ("ud3", "p-decided")] {
            self.propose_document(&api, document, proposal).await?;
        }
        let ballot = json!({"ballot": "accepted"}).to_string();
        let path = "/app/users/proposals/p-ud/ballots/submit";
        api.send(reqwest::Method::POST, path, "application/json", ballot.into()).await?.expect_status(200).map(|_| ())
    }

    /// Drafts and proposes a user document, with the first member as approver.
    async fn propose_document(&self, api: &Api, document: &str, proposal: &str) -> Result<ApiResponse> {
        let path = format!("/app/contracts/c/userdocuments/{document}");
        let approvers = json!([{"approverId": self.consortium.first().id, "approverIdType": "member"}]);
        let labels = json!({"env": "test", "type": "ds"});
        let mut draft = json!({"contractId": "c", "data": "text", "approvers": approvers, "labels": labels});
        api.put(&path, &draft).await?.expect_status(200)?;
        draft["version"] = api.post(&path).await?.expect_status(200)?.json()?["version"].clone();
        let arguments = json!({"documentId": document, "document": draft});
        let proposed = json!({"name": "set_user_document", "approvers": approvers, "args": arguments});
        api.put(&format!("/app/users/proposals/{proposal}"), &proposed).await?.expect_status(200)
    }
}

fn policy(contract: &str, kind: &str, claims: &Value) -> Value {
    let arguments = json!({"contractId": contract, "type": "add", "policyType": kind, "claims": claims});
    action("set_clean_room_policy", &arguments)
}
