//! `cgs member review` and `cgs member confirm`: review and reconfirm a member's consents after it accepts a rollback.

use std::collections::BTreeSet;

use client::recovery::{Permission, PermissionKind};
use crypto::shell_word;
use hosting::recovery::rollback_notice::REVIEWED_FILE;
use itertools::Itertools;
use serde_json::json;
use tasks::error::{Result, TaskError, usage};

use crate::{
    context::{Context, Session},
    output::one_line,
};

pub(crate) async fn review(session: &Session, context: &Context) -> Result {
    let permissions = session.permissions().await?;
    let is_held = session.awaits_consent_review().await?;
    let value = json!({ "awaitsConfirmation": is_held, "permissions": permissions });
    context.show(&value, || {
        let mut lines = Vec::new();
        for permission in &permissions {
            let removal = context.command(&revoke_command(permission));
            lines.push(format!("{}\n  to remove it: {}", describe(permission), one_line(&removal)));
        }
        if permissions.is_empty() {
            lines.push("you have no consents in force and no stored secrets".to_owned());
        }
        lines.push(if is_held {
            let confirm = context.command("member confirm");
            format!(
                "\nyour data is being withheld. Remove anything that should no longer be in force, then run: \
                 {confirm}"
            )
        } else {
            "\nthere is no rollback for you to confirm".to_owned()
        });
        lines.join("\n")
    })?;
    if is_held {
        context.profiles()?.remember(&session.profile, REVIEWED_FILE, &permissions)?;
    }
    Ok(())
}

pub(crate) async fn confirm(session: &Session, context: &Context) -> Result {
    let profiles = context.profiles()?;
    if !session.awaits_consent_review().await? {
        profiles.forget(&session.profile, REVIEWED_FILE)?;
        let value = json!({ "hasSigned": false, "permissions": [] });
        return context.show(&value, || "there is no rollback for you to confirm".to_owned());
    }
    let reviewed: Option<BTreeSet<Permission>> = profiles.recall(&session.profile, REVIEWED_FILE)?;
    let reviewed = reviewed.ok_or_else(|| {
        usage!("you have not reviewed your consents yet. Run `cgs member review` and check its output")
    })?;
    let confirmed = session.confirm_permissions(&reviewed).await?.map_err(|unseen| {
        let unseen = unseen.iter().map(describe).join("; ");
        TaskError::NotAsExpected(format!(
            "nothing was confirmed, because your review did not include: {unseen}. Run `cgs member review` again"
        ))
    })?;
    profiles.forget(&session.profile, REVIEWED_FILE)?;
    context.show(&json!({ "hasSigned": true, "permissions": confirmed }), || {
        let mut lines = vec![format!(
            "confirmed: your data is no longer withheld. Consents and secrets in force: {}",
            confirmed.len()
        )];
        lines.extend(confirmed.iter().map(|permission| format!("  {}", describe(permission))));
        lines.join("\n")
    })
}

fn describe(permission: &Permission) -> String {
    let Permission { contract, name, .. } = permission;
    let text = match permission.kind {
        PermissionKind::Contract => format!("consent to contract {contract}"),
        PermissionKind::Document => format!("consent to document {name} of contract {contract}"),
        PermissionKind::Secret => format!("secret {name} in contract {contract}"),
    };
    one_line(&text).into_owned()
}

/// Returns the `cgs` arguments that withdraw a consent or delete a secret.
fn revoke_command(permission: &Permission) -> String {
    let (contract, name) = (shell_word(&permission.contract), shell_word(&permission.name));
    // An ID that starts with a dash would be parsed as an option.
    let is_option = |id: &str| id.starts_with('-');
    let has_dash = is_option(&permission.contract) || is_option(&permission.name);
    let end = if has_dash { "-- " } else { "" };
    match permission.kind {
        PermissionKind::Contract => format!("consent withdraw {end}{contract}"),
        PermissionKind::Document if has_dash => format!("consent withdraw --document={name} -- {contract}"),
        PermissionKind::Document => format!("consent withdraw {contract} --document {name}"),
        PermissionKind::Secret => format!("secret delete {end}{contract} {name}"),
    }
}
