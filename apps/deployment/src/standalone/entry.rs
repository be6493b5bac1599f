//! Builds container policy entries from images.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{Image, containers::Container};
use crate::{container_policy::USUAL_CAPABILITIES, finding::quote};

const PRIVILEGED_CAPABILITIES: [&str; 27] = [
    "CAP_AUDIT_CONTROL",
    "CAP_AUDIT_READ",
    "CAP_BLOCK_SUSPEND",
    "CAP_BPF",
    "CAP_CHECKPOINT_RESTORE",
    "CAP_DAC_READ_SEARCH",
    "CAP_IPC_LOCK",
    "CAP_IPC_OWNER",
    "CAP_LEASE",
    "CAP_LINUX_IMMUTABLE",
    "CAP_MAC_ADMIN",
    "CAP_MAC_OVERRIDE",
    "CAP_NET_ADMIN",
    "CAP_NET_BROADCAST",
    "CAP_PERFMON",
    "CAP_SYSLOG",
    "CAP_SYS_ADMIN",
    "CAP_SYS_BOOT",
    "CAP_SYS_MODULE",
    "CAP_SYS_NICE",
    "CAP_SYS_PACCT",
    "CAP_SYS_PTRACE",
    "CAP_SYS_RAWIO",
    "CAP_SYS_RESOURCE",
    "CAP_SYS_TIME",
    "CAP_SYS_TTY_CONFIG",
    "CAP_WAKE_ALARM",
];
/// The signals that can be sent to stop any container: SIGKILL and SIGTERM.
const DEFAULT_STOP_SIGNALS: [u8; 2] = [9, 15];
/// Linux signal names in numerical order, starting at 1.
const SIGNAL_NAMES: [&str; 31] = [
    "HUP", "INT", "QUIT", "ILL", "TRAP", "ABRT", "BUS", "FPE", "KILL", "USR1", "SEGV", "USR2", "PIPE", "ALRM", "TERM",
    "STKFLT", "CHLD", "CONT", "STOP", "TSTP", "TTIN", "TTOU", "URG", "XCPU", "XFSZ", "VTALRM", "PROF", "WINCH", "IO",
    "PWR", "SYS",
];
/// The first and last real-time signal numbers, as container engines number them.
const REAL_TIME_SIGNALS: (u8, u8) = (34, 64);

/// Builds a container's policy entry. The entry allows only the environment variables from the template and the image,
/// so the guest drops any that Azure or the operator adds.
pub(crate) fn entry(container: &Container, image: &Image) -> Result<Value, String> {
    let command = if container.command.is_empty() { &image.command } else { &container.command };
    if command.is_empty() {
        return Err(format!("neither the contract nor the image {} specifies a command", container.image));
    }
    if image.layers.is_empty() {
        return Err(format!("the image {} has no layers", container.image));
    }
    let mut signals = BTreeSet::from(DEFAULT_STOP_SIGNALS);
    if !image.stop_signal.is_empty() {
        let number = parse_signal(&image.stop_signal).ok_or_else(|| {
            format!("the image {} specifies an unknown stop signal, {}", container.image, quote(&image.stop_signal))
        })?;
        signals.insert(number);
    }
    let directory = if image.working_dir.is_empty() { "/" } else { &image.working_dir };
    let mut capabilities = USUAL_CAPABILITIES.to_vec();
    if container.is_privileged {
        capabilities.extend(PRIVILEGED_CAPABILITIES);
    } else if container.drops_capabilities {
        capabilities.clear();
    }
    capabilities.sort_unstable();
    let inheritable = if container.is_privileged { capabilities.clone() } else { Vec::new() };
    Ok(json!({
        "allow_elevated": container.is_privileged,
        "allow_stdio_access": container.is_readable,
        "capabilities": {
            "ambient": [],
            "bounding": capabilities,
            "effective": capabilities,
            "inheritable": inheritable,
            "permitted": capabilities,
        },
        "command": command,
        "env_rules": variable_rules(container, image),
        "exec_processes": [],
        "id": container.image,
        "layers": image.layers,
        "mounts": [{
            "destination": "/etc/resolv.conf",
            "options": ["rbind", "rshared", "rw"],
            "source": "sandbox:///tmp/atlas/resolvconf/.+",
            "type": "bind",
        }],
        "name": container.name,
        "no_new_privileges": false,
        "seccomp_profile_sha256": "",
        "signals": signals,
        "user": {
            "group_idnames": [{"pattern": "", "strategy": "any"}],
            "umask": "0022",
            "user_idname": user_rule(if container.runs_as_root { "0" } else { &image.user }),
        },
        "working_dir": directory,
    }))
}

fn variable_rules(container: &Container, image: &Image) -> Vec<Value> {
    let own = container.variables.iter().map(|(name, value)| rule(&format!("{name}={value}"), true));
    let is_replaced = |variable: &&String| {
        let name = variable.split('=').next();
        container.variables.iter().any(|(own, _)| Some(own.as_str()) == name)
    };
    let of_image = image.variables.iter().filter(|variable| !is_replaced(variable)).map(|text| rule(text, false));
    // Anchor the pattern with `^` and `$`, because older guest VMs accept a variable if the regular expression matches
    // anywhere in `NAME=value`.
    let chosen = container
        .chosen
        .iter()
        .map(|(name, _)| json!({"pattern": format!("^{name}=.+$"), "required": true, "strategy": "re2"}));
    own.chain(chosen).chain(of_image).chain([rule("TERM=xterm", false)]).collect()
}

fn rule(variable: &str, is_required: bool) -> Value {
    json!({"pattern": variable, "required": is_required, "strategy": "string"})
}

/// Parses an image's stop signal in any form that container engines accept, such as `SIGQUIT`, `quit`, `3` or
/// `SIGRTMIN+3`.
fn parse_signal(text: &str) -> Option<u8> {
    let name = text.trim().to_ascii_uppercase();
    let name = name.strip_prefix("SIG").unwrap_or(&name);
    let (first, last) = REAL_TIME_SIGNALS;
    let distance = |text: &str, sign: char| match text {
        "" => Some(0),
        text => text.strip_prefix(sign)?.parse::<u8>().ok(),
    };
    let number = if let Ok(number) = name.parse() {
        number
    } else if let Some(rest) = name.strip_prefix("RTMIN") {
        first.checked_add(distance(rest, '+')?)?
    } else if let Some(rest) = name.strip_prefix("RTMAX") {
        last.checked_sub(distance(rest, '-')?).filter(|number| *number >= first)?
    } else {
        let at = SIGNAL_NAMES.iter().position(|known| *known == name)?;
        u8::try_from(at + 1).ok()?
    };
    (1..=last).contains(&number).then_some(number)
}

/// Converts an image's `USER[:GROUP]` setting to a policy rule that matches the user by name or numeric ID.
fn user_rule(user: &str) -> Value {
    let user = user.split(':').next().unwrap_or_default();
    let strategy = match user {
        "" => "any",
        number if number.bytes().all(|digit| digit.is_ascii_digit()) => "id",
        _ => "name",
    };
    json!({"pattern": user, "strategy": strategy})
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stop_signal_parsing_matches_container_engines() {
        for (text, number) in [
            ("SIGQUIT", 3),
            ("sigint", 2),
            ("WINCH", 28),
            ("SIGSYS", 31),
            ("10", 10),
            ("SIGRTMIN+3", 37),
            ("RTMIN", 34),
            ("SIGRTMAX-1", 63),
        ] {
            assert_eq!(parse_signal(text), Some(number), "{text}");
        }
        for text in ["", "SIG", "0", "65", "SIGSTOPPED", "RTMIN+40", "RTMAX-40", "RTMIN-1"] {
            assert_eq!(parse_signal(text), None, "{text}");
        }
    }
}
