//! Runs the Playwright scripts in `tests/browser`, which test the web UI in Chromium.
//!
//! The scripts locate fields and buttons by their visible labels. They follow every link, and check each page with
//! axe-core in light and dark mode, at widths from 320 to 1440 pixels. The scripts of a run share one headless shell,
//! and each works on its own copy of one `cgs demo` run. A test has 300 seconds each for its setup, body and teardown,
//! unless it has the marker `time_limit`.
//!
//! A page must not exceed 150 KB, or cost the agent and the node more than 150 ms of CPU time. That time applies to a
//! debug build on an idle 2 GHz processor, and is scaled up on slower or busier machines.

use crate::pytest::{DEFAULT, Files, Run, pytest_runs};

pytest_runs! {
    #[ignore = "needs the SDKs, Chromium, Node.js, openssl, oidc-provider"]
    web_ui: Run {
        directory: "tests/browser",
        files: Files::Except(&[
            "test_answers.py",
            "test_delivery.py",
            "test_jobs.py",
            "test_pages.py",
            "test_parity.py",
            "test_pilot.py",
            "test_sample.py",
            "test_workspace.py",
        ]),
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Chromium"]
    web_ui_queries: Run {
        directory: "tests/browser",
        files: Files::Only(&["test_answers.py", "test_pilot.py", "test_sample.py", "test_workspace.py"]),
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Chromium"]
    web_ui_pages: Run {
        directory: "tests/browser",
        files: Files::Only(&["test_pages.py"]),
        markers: "not accessibility",
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Chromium"]
    accessibility: Run {
        directory: "tests/browser",
        files: Files::Only(&["test_pages.py"]),
        markers: "accessibility",
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Chromium, bubblewrap, a working job sandbox"]
    jobs: Run { directory: "tests/browser", files: Files::Only(&["test_delivery.py", "test_jobs.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Chromium, bubblewrap, a working job sandbox"]
    parity: Run { directory: "tests/browser", files: Files::Only(&["test_parity.py"]), ..DEFAULT },
}
