//! Error messages on standard error.

use std::ffi::OsString;

use strict_input::visible::visible;

use crate::{
    logging,
    secrets::{typed_secrets, without_secrets},
};

/// Prints the error message of a failed command, with secrets removed and control characters escaped.
pub fn print_error(message: &str) {
    logging::line(&format!("cgs: {}", visible(&without_secrets(message))));
}

/// Appends advice to any error message that reports a full disk, regardless of which component produced it.
pub fn with_advice(text: String) -> String {
    if text.contains("No space left on device") || text.contains("Disk quota exceeded") {
        return text
            + "\nnext: free some disk space and run the command again. Changes that were already confirmed are not \
                 lost";
    }
    text
}

/// Prints the argument parser's help or error, without the secrets in the `typed` command line, and exits.
pub fn exit_with(error: &clap::Error, typed: &[OsString]) -> ! {
    let text = error.render().to_string();
    let mut shown = without_secrets(&text);
    for secret in typed_secrets(typed) {
        shown = shown.replace(&format!("'{secret}'"), "'…'");
    }
    if shown == text {
        error.exit();
    }
    logging::line(shown.trim_end());
    std::process::exit(error.exit_code())
}
