//! Tests grants whose key and data stay with their owner, with real servers that `cgs data setup` has configured.
//!
//! Each of two owners has a real Vault and a real MinIO. A TLS proxy in front of each server records the requests, so
//! that the tests can count sign-ins and try one owner's tokens at the other owner's servers. The proxy can also delay
//! a request or interrupt a download.
//!
//! Vault is really sealed and rate-limited. A storage session lasts at least 15 minutes, so the proxy simulates its
//! expiry with the error that S3 documents. Azure Blob Storage is tested with Azurite, and Microsoft Entra, Key Vault
//! and `skr` with mocks.

mod azure;
mod azure_guide;
mod cloud_account;
mod connections;
mod example;
mod faults;
mod granting;
mod isolation;
mod lifecycle;
mod outputs;
mod owner;
mod providing;
mod proxy;
mod reading;
mod records;
mod repeats;
mod scene;
mod scripts;
mod service;
mod transit;

use scene::Scene;
use suites::Result;

/// The cases run one after another, because starting the four servers is expensive. Each case repairs what
/// it breaks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Vault, MinIO"]
async fn owners_keep_control_of_their_keys_and_data() -> Result<()> {
    let scene = Scene::start().await?;
    reading::record_precedes_first_contact_and_slow_vault_loses_nothing(&scene).await?;
    reading::ranges_are_read_in_place_with_one_release(&scene).await?;
    reading::store_cannot_exchange_or_roll_back_a_file(&scene).await?;
    reading::session_that_expires_during_a_read_is_renewed_without_a_charge(&scene).await?;
    isolation::token_captured_by_ada_is_refused_by_birch(&scene).await?;
    isolation::grant_of_ada_opens_nothing_at_birch(&scene).await?;
    isolation::pinned_role_refuses_other_software(&scene).await?;
    isolation::withdrawal_stops_all_sign_ins(&scene).await?;
    faults::faults_are_explained_and_repeat_no_charge(&scene).await?;
    faults::wrong_addresses_are_explained(&scene).await?;
    transit::clean_room_revokes_its_vault_token(&scene).await?;
    transit::mistyped_transit_key_is_never_created(&scene).await?;
    transit::wrong_mount_policy_and_deleted_key_are_explained(&scene).await?;
    outputs::job_outputs_reach_only_the_allowed_folder(&scene).await?;
    records::recovery_shares_reveal_no_data_key(&scene)?;
    records::audits_accept_and_show_each_access(&scene).await?;
    providing::folder_needs_one_release_and_is_fetched_once(&scene).await?;
    providing::key_reaches_the_service_only_by_choice(&scene)?;
    providing::refresh_follows_the_setup_and_checks_the_vault_role(&scene).await?;
    granting::later_grants_keep_the_key_service_and_the_store(&scene).await?;
    granting::signed_url_is_not_saved_and_held_key_cannot_move(&scene).await?;
    granting::every_grant_of_a_file_reports_its_version(&scene).await?;
    granting::setup_keeps_another_source_of_signing_keys(&scene).await?;
    granting::setup_replaces_stored_keys(&scene).await?;
    records::logs_contain_no_token_or_key(&scene)
}
