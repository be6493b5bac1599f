// ---------------------------------------------------------------------------------------------------------------------
// Actions
//
// Everything that can be proposed, and who decides on it. A name that is not listed does not exist. The checks and the
// effect of an action are in the file of its subject:
//
//   validate(args, actions)   throws when the arguments cannot be right. It runs once, when the proposal is made, and is
//                             given all actions of the proposal.
//   apply(args, id, actions)  carries the action out. It runs once, when the proposal with this id is accepted.
//   phrase                    what the proposal asks for, in words. Those in braces are arguments: {@…} is the id of a
//                             member, and of {#…} the beginning is enough. Where there are several phrases, the first
//                             counts whose arguments are all given.
//
// Who decides? Everybody with a vote must agree (resolve.js), unless the action says otherwise:
//
//   contract                  the argument that names a contract. The parties of that contract decide (parties.js).
//   part                      what it changes of that contract.
//   withContract              it can be decided together with a new contract.
//   veto                      one vote against it ends the proposal.
//   switchesOff               whoever has a say in it can do it alone.
//   oneParty                  the same, for parties that are active members with a vote; nobody else can propose it.
//   operator                  an operator can do it alone if this holds: `first` until the consortium is formed, `later`
//                             from then on (operators.js).
//   cgsOperator               a governance operator can do it alone while this option is enabled.
//   contractOperator          a contract operator can do it alone while this option is enabled.
//
// And what does it mean for other proposals?
//
//   endsOthersUnless          all other open proposals end with it, unless this holds (apply.js).
//   replaces                  the value that it replaces as a whole. If two proposals do that, the later one counts.
//   ownTable                  a table that it writes and that no other decision depends on. After a change of any other
//                             table the service decides all open proposals again.
// ---------------------------------------------------------------------------------------------------------------------

const ACTIONS = new Map([
  // ---- Who takes part ----

  ["set_member", {
    ...setMember,
    phrase: ["admit the member {member_data.identifier}", "admit the member {member_data.name}", "admit a member"],
    operator: { first: isForOperator },
  }],
  ["remove_member", {
    ...removeMember,
    phrase: "remove the member {@member_id}",
    operator: { first: isRemovalOfOperator, later: isRemovalOfOperator },
  }],
  ["set_member_data", {
    ...setMemberData,
    phrase: "change the data of the member {@member_id}",
    replaces: "the data of member {@member_id}",
  }],
  ["set_user", {
    ...setUser,
    phrase: ["admit the user {user_data.identifier}", "admit the user {user_data.name}", "admit a user"],
  }],
  ["remove_user", {
    ...removeUser,
    phrase: "remove the user {#user_id}",
  }],
  ["set_user_data", {
    ...setUserData,
    phrase: "change the data of the user {#user_id}",
    replaces: "the data of user {#user_id}",
  }],
  ["set_user_identity", {
    ...setUserIdentity,
    phrase: "admit the user {#id}",
  }],
  ["remove_user_identity", {
    ...removeUserIdentity,
    phrase: "remove the user {#id}",
  }],
  ["set_user_invitation_by_jwt_claims", {
    ...setUserInvitation,
    phrase: "invite the user {invitationId}",
  }],
  ["remove_user_invitation_by_jwt_claims", {
    ...removeUserInvitation,
    phrase: "withdraw the invitation {invitationId}",
  }],

  // ---- How the service is run, and under which rules ----

  ["set_recovery_threshold", {
    ...setRecoveryThreshold,
    phrase: "require {recovery_threshold} recovery shares to recover the service",
    operator: { first: always, later: keepsRecoveryThreshold },
  }],
  ["trigger_recovery_shares_refresh", {
    ...triggerRecoverySharesRefresh,
    phrase: "make new recovery shares",
  }],
  ["trigger_ledger_rekey", {
    ...triggerLedgerRekey,
    phrase: "encrypt the ledger with a new secret",
  }],
  ["transition_service_to_open", {
    ...transitionServiceToOpen,
    phrase: "open the service",
    operator: { first: always, later: always },
  }],
  ["assert_service_identity", {
    ...assertServiceIdentity,
    phrase: "confirm the identity of the service",
  }],
  ["set_service_configuration", {
    ...setServiceConfiguration,
    phrase: "change the settings of the service",
  }],
  ["set_js_runtime_options", {
    ...setJsRuntimeOptions,
    phrase: "change the limits of scripts",
  }],
  ["trigger_ledger_chunk", {
    ...triggerLedgerChunk,
    phrase: "begin a new file of the ledger",
    operator: { first: always, later: always },
  }],
  ["trigger_snapshot", {
    ...triggerSnapshot,
    phrase: "write a snapshot",
    operator: { first: always, later: always },
  }],
  ["trigger_acme_refresh", {
    ...triggerAcmeRefresh,
    phrase: "renew certificates by ACME",
  }],
  ["set_constitution", {
    ...setConstitution,
    phrase: "change the rules of the service",
    cgsOperator: "autoapprove-constitution-proposal",
    endsOthersUnless: never,
  }],
  ["set_cgs_runtime_options", {
    ...setCgsRuntimeOptions,
    phrase: "change the option {option}",
  }],
  ["set_js_app", {
    ...applicationByVote,
    phrase: "replace the application",
  }],
  ["remove_js_app", {
    ...applicationByVote,
    phrase: "remove the application",
  }],
  ["refresh_js_app_bytecode_cache", {
    ...applicationByVote,
    phrase: "refresh the cache of the application",
  }],

  // ---- Which machines run it ----

  ["transition_node_to_trusted", {
    ...transitionNodeToTrusted,
    phrase: "admit the node {#node_id}",
    operator: { first: always, later: admitsByPolicy },
  }],
  ["remove_node", {
    ...removeNode,
    phrase: "remove the node {#node_id}",
    operator: { first: always, later: always },
  }],
  ["set_node_data", {
    ...setNodeData,
    phrase: "change the data of the node {#node_id}",
    operator: { first: always, later: always },
    replaces: "the data of node {#node_id}",
  }],
  ["set_node_certificate_validity", {
    ...setNodeCertificateValidity,
    phrase: "renew the certificate of the node {#node_id}",
    operator: { first: always, later: always },
  }],
  ["set_all_nodes_certificate_validity", {
    ...setAllNodesCertificateValidity,
    phrase: "renew the certificates of all nodes",
  }],
  ["set_service_certificate_validity", {
    ...setServiceCertificateValidity,
    phrase: "renew the certificate of the service",
    operator: { first: always, later: always },
  }],
  ["add_node_code", {
    ...addNodeCode,
    phrase: "admit nodes with the code {#code_id}",
    endsOthersUnless: keepsNodeCode,
  }],
  ["remove_node_code", {
    ...removeNodeCode,
    phrase: "no longer admit nodes with the code {#code_id}",
  }],
  ["add_executor_node_code", {
    ...addExecutorNodeCode,
    phrase: "admit executors with the code {#executor_code_id}",
  }],
  ["remove_executor_node_code", {
    ...removeExecutorNodeCode,
    phrase: "no longer admit executors with the code {#executor_code_id}",
  }],
  ["add_snp_measurement", {
    ...addSnpMeasurement,
    phrase: "admit nodes with the measurement {#measurement}",
    endsOthersUnless: keepsSnpMeasurement,
  }],
  ["remove_snp_measurement", {
    ...removeSnpMeasurement,
    phrase: "no longer admit nodes with the measurement {#measurement}",
  }],
  ["add_snp_host_data", {
    ...addSnpHostData,
    phrase: "admit nodes with the container policy {#host_data}",
    endsOthersUnless: keepsSnpHostData,
  }],
  ["remove_snp_host_data", {
    ...removeSnpHostData,
    phrase: "no longer admit nodes with the container policy {#host_data}",
  }],
  ["set_node_join_policy", {
    ...setNodeJoinPolicy,
    phrase: "admit nodes whose container policy is signed, as this program judges",
    replaces: "the program that judges signed container policies of nodes",
  }],
  ["remove_node_join_policy", {
    ...removeNodeJoinPolicy,
    phrase: "no longer admit nodes because their container policy is signed",
    operator: { first: always, later: always },
    replaces: "the program that judges signed container policies of nodes",
  }],
  ["add_snp_uvm_endorsement", {
    ...addSnpUvmEndorsement,
    phrase: "admit nodes whose system is signed by {did}",
    operator: { first: always, later: keepsUvmEndorsement },
    endsOthersUnless: keepsUvmEndorsement,
  }],
  ["remove_snp_uvm_endorsement", {
    ...removeSnpUvmEndorsement,
    phrase: "no longer admit nodes whose system is signed by {did}",
    operator: { first: always, later: always },
  }],
  ["set_snp_minimum_tcb_version_hex", {
    ...setSnpMinimumTcbVersionHex,
    phrase: "require firmware {tcb_version} of processors {cpuid}",
    operator: { first: always, later: keepsMinimumTcb },
    endsOthersUnless: keepsMinimumTcb,
  }],
  ["set_snp_minimum_tcb_version", {
    validate(args) {
      setSnpMinimumTcbVersionHex.validate(withHexVersion(args));
    },
    apply(args) {
      setSnpMinimumTcbVersionHex.apply(withHexVersion(args));
    },
    phrase: "require microcode {tcb_version.microcode} and firmware {tcb_version.snp} of processors {cpuid}",
    operator: { first: always, later: (args) => keepsMinimumTcb(withHexVersion(args)) },
    endsOthersUnless: (args) => keepsMinimumTcb(withHexVersion(args)),
  }],
  ["remove_snp_minimum_tcb_version", {
    ...removeSnpMinimumTcbVersion,
    phrase: "require no minimum firmware of processors {cpuid}",
    operator: { first: always },
  }],

  // ---- Whose tokens of identity are believed ----

  ["set_ca_cert_bundle", {
    ...setCaCertBundle,
    phrase: "trust the CA bundle {name}",
    operator: { first: always, later: keepsCaCertBundle },
    replaces: "the CA bundle {name}",
  }],
  ["remove_ca_cert_bundle", {
    ...removeCaCertBundle,
    phrase: "remove the CA bundle {name}",
    operator: { first: always, later: always },
    replaces: "the CA bundle {name}",
  }],
  ["set_jwt_issuer", {
    ...setJwtIssuer,
    phrase: "accept tokens of {issuer}",
    operator: { first: always, later: keepsJwtIssuer },
  }],
  ["set_jwt_public_signing_keys", {
    ...setJwtPublicSigningKeys,
    phrase: "replace the keys of the token issuer {issuer}",
    replaces: "the keys of the token issuer {issuer}",
  }],
  ["set_jwt_issuer_audiences", {
    ...setJwtIssuerAudiences,
    phrase: "change the audiences of tokens of {issuer}",
    operator: { first: always },
    replaces: "the audiences of tokens of {issuer}",
  }],
  ["remove_jwt_issuer", {
    ...removeJwtIssuer,
    phrase: "no longer accept tokens of {issuer}",
    operator: { first: always, later: always },
  }],

  // ---- Whose statements the ledger keeps ----

  ["set_statement_publisher", {
    ...setStatementPublisher,
    phrase: "register statements of {issuer}",
    replaces: "what is registered of {issuer}",
  }],
  ["remove_statement_publisher", {
    ...removeStatementPublisher,
    phrase: "no longer register statements of {issuer}",
    operator: { first: always, later: always },
    replaces: "what is registered of {issuer}",
  }],

  // ---- What clean rooms may do ----

  ["set_contract", {
    ...setContract,
    phrase: ["replace the contract {contract.terms.replaces} by {contractId}", "agree on the contract {contractId}"],
    contract: "contractId",
    veto: true,
    ownTable: "accepted_contracts",
  }],
  ["extend_contract", {
    ...extendContract,
    phrase: "extend the contract {contractId}",
    contract: "contractId",
    veto: true,
  }],
  ["set_member_document", {
    ...setMemberDocument,
    phrase: "agree on the document {documentId}",
    contract: "document.contractId",
    veto: true,
    ownTable: "accepted_member_documents",
  }],
  ["set_deployment_spec", {
    ...setDeploymentSpec,
    phrase: "deploy {contractId} with a new template",
    contract: "contractId",
    part: "deployment",
    withContract: true,
    veto: true,
    contractOperator: "autoapprove-deploymentspec-proposal",
    ownTable: "deployment_specs",
  }],
  ["set_deployment_info", {
    ...setDeploymentInfo,
    phrase: "record how {contractId} was deployed",
    contract: "contractId",
    part: "deployment",
    withContract: true,
    veto: true,
    contractOperator: "autoapprove-deploymentinfo-proposal",
    ownTable: "deployment_info",
  }],
  ["set_contract_runtime_options_enable_logging", {
    ...enableLogging,
    phrase: "read the logs of clean rooms of {contractId}",
    contract: "contractId",
    part: "logs",
    veto: true,
    ownTable: "contracts_logging_status",
  }],
  ["set_contract_runtime_options_disable_logging", {
    ...disableLogging,
    phrase: "stop the logs of clean rooms of {contractId}",
    contract: "contractId",
    part: "logs",
    switchesOff: true,
    ownTable: "contracts_logging_status",
  }],
  ["set_contract_runtime_options_enable_telemetry", {
    ...enableTelemetry,
    phrase: "read the telemetry of clean rooms of {contractId}",
    contract: "contractId",
    part: "telemetry",
    veto: true,
    ownTable: "contracts_telemetry_status",
  }],
  ["set_contract_runtime_options_disable_telemetry", {
    ...disableTelemetry,
    phrase: "stop the telemetry of clean rooms of {contractId}",
    contract: "contractId",
    part: "telemetry",
    switchesOff: true,
    ownTable: "contracts_telemetry_status",
  }],
  ["set_clean_room_policy", {
    ...setCleanRoomPolicy,
    phrase: "change the policy of {contractId}",
    contract: "contractId",
    part: "policy",
    withContract: true,
    veto: true,
    contractOperator: "autoapprove-cleanroompolicy-proposal",
    ownTable: "policies.cleanroom-{contractId}",
  }],
  ["keep_clean_room_policy", {
    ...keepCleanRoomPolicy,
    phrase: "keep the present policy of {contractId}",
    contract: "contractId",
    oneParty: true,
  }],

  // ---- Which releases of software they may run ----

  ["set_transparency_ledger", {
    ...setTransparencyLedger,
    phrase: "believe the ledger {name} that a maker has published its software",
    replaces: "the keys of the ledger {name}",
  }],
  ["remove_transparency_ledger", {
    ...removeTransparencyLedger,
    phrase: "no longer believe the ledger {name}",
    operator: { first: always, later: always },
    replaces: "the keys of the ledger {name}",
  }],
  ["withdraw_software", {
    ...withdrawSoftware,
    phrase: ["withdraw version {svn} of {feed} from {contractId}", "withdraw the software {#digest} from {contractId}"],
    contract: "contractId",
    oneParty: true,
    ownTable: "software_rules",
  }],
  ["restore_software", {
    ...restoreSoftware,
    phrase: ["admit version {svn} of {feed} to {contractId} again", "admit the software {#digest} to {contractId} again"],
    contract: "contractId",
    veto: true,
    ownTable: "software_rules",
  }],
  ["hold_software", {
    ...holdSoftware,
    phrase: "have new releases of the software of {contractId} wait for a vote",
    contract: "contractId",
    oneParty: true,
    ownTable: "software_rules",
  }],
  ["admit_software", {
    ...admitSoftware,
    phrase: "admit new releases of the software of {contractId}",
    contract: "contractId",
    veto: true,
    ownTable: "software_rules",
  }],

  // ---- Which keys the service holds for them ----

  ["enable_oidc_issuer", {
    ...enableOidcIssuer,
    phrase: "issue tokens to clean rooms",
  }],
  ["set_oidc_issuer_url", {
    ...setOidcIssuerUrl,
    phrase: "publish the keys for tokens of clean rooms at {issuer_url}",
  }],
  ["set_oidc_token_lifetime", {
    ...setOidcTokenLifetime,
    phrase: "let tokens of clean rooms be valid for {maximum_seconds} seconds",
  }],
  ["set_oidc_token_algorithm", {
    ...setOidcTokenAlgorithm,
    phrase: "sign the tokens of clean rooms with {algorithm}",
  }],
  ["set_oidc_key_waiting_time", {
    ...setOidcKeyWaitingTime,
    phrase: "use new keys for tokens after {seconds} seconds",
  }],
  ["set_token_subject", {
    ...setTokenSubject,
    phrase: "choose the contracts that can use the token subject {subject}",
    replaces: "the contracts that can use the token subject {subject}",
  }],
  ["oidc_issuer_enable_rotate_signing_key", {
    ...rotateOidcSigningKey,
    phrase: "make a new key for the tokens of clean rooms",
  }],
  ["oidc_issuer_replace_compromised_signing_key", {
    ...replaceCompromisedOidcSigningKey,
    phrase: "replace the compromised key for the tokens of clean rooms, and end all tokens of earlier keys",
  }],
  ["enable_signing", {
    ...enableSigning,
    phrase: "sign for clean rooms",
  }],
  ["signing_enable_rotate_signing_key", {
    ...rotateSigningKey,
    phrase: "make a new key for the signatures of clean rooms",
  }],
  ["enable_ca", {
    ...enableCa,
    phrase: "issue certificates to clean rooms of {contractId}",
    contract: "contractId",
    part: "certificates",
  }],
  ["ca_enable_rotate_signing_key", {
    ...rotateCaSigningKey,
    phrase: "make a new key for the certificates of {contractId}",
    contract: "contractId",
    part: "certificates",
  }],
  ["ca_replace_compromised_signing_key", {
    ...replaceCompromisedCaSigningKey,
    phrase: "replace the compromised key for the certificates of {contractId}, and trust no earlier certificate",
    contract: "contractId",
    part: "certificates",
  }],
]);

// What the action says under the name of a field. An open proposal can have an action that the rules do not know any
// more.
function factOf({ name }, field) {
  return ACTIONS.get(name)?.[field];
}

// For fields that are conditions.
function always() {
  return true;
}

function never() {
  return false;
}
