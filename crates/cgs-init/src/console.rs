//! Messages on the serial console.

use std::{
    fmt::Display,
    io::{Write, stderr},
};

use strict_input::visible::{one_line, visible};

/// Prints one line. Errors are ignored, because the host can disconnect the console.
pub(crate) fn print(message: impl Display) {
    let _ = stderr().write_all(line(&message.to_string()).as_bytes());
}

/// Waits until the serial port has sent all output, which would otherwise be lost when the VM ends.
pub(crate) fn flush() {
    let _ = rustix::termios::tcdrain(stderr());
}

/// Escapes the whole message, because most failures quote text from the host.
fn line(message: &str) -> String {
    format!("cgs-init: {}\n", one_line(&visible(message)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_text_cannot_add_lines_or_control_terminal() {
        let printed = line("unknown field `a\ncgs-init: b\r\u{1b}[2J`");
        let text = printed.strip_suffix('\n').unwrap();
        assert!(text.starts_with("cgs-init: unknown field `a\\ncgs-init: b"), "{text}");
        assert!(!text.contains(char::is_control), "{text:?}");
    }
}
