//! Runs the tests of the Python and TypeScript packages, and the tests that use them with a real service.

use crate::pytest::{DEFAULT, Files, LIBRARY_ENVIRONMENT, Run, pytest_runs};

pytest_runs! {
    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox, PySpark, age"]
    runner_groups: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_groups.py", "test_job_projects.py"]),
        markers: "spark",
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js"]
    query_engine: Run { directory: "packages/answers/tests", environment: LIBRARY_ENVIRONMENT, ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox, age"]
    job_commands: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_jobs.py", "test_member_jobs.py"]),
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox"]
    pilot: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_pilot.py", "test_decisions.py", "test_member_guides.py"]),
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox, root, curl"]
    pilot_goal: Run { directory: "tests/packages", files: Files::Only(&["test_pilot_goal.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox, libfaketime, openssl"]
    stored_collaborations: Run { directory: "tests/packages", files: Files::Only(&["test_stored.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox"]
    amendments: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_amendments.py", "test_related_contracts.py"]),
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox"]
    refreshes: Run { directory: "tests/packages", files: Files::Only(&["test_refreshes.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox"]
    round_trips: Run { directory: "tests/packages", files: Files::Only(&["test_round_trips.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js"]
    signatures: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_signed_texts.py", "test_signed_fields.py"]),
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js"]
    hosted_rooms: Run { directory: "tests/packages", files: Files::Only(&["test_rooms.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox"]
    delivery: Run { directory: "tests/packages", files: Files::Only(&["test_delivery.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox"]
    collaborations: Run { directory: "tests/packages", files: Files::Only(&["test_collaboration.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox, Java, PySpark"]
    spark_join: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_spark_join.py", "test_spark_readers.py"]),
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox, user namespaces"]
    job_runner: Run {
        directory: "packages/jobs/tests",
        files: Files::Except(&["test_spark_scripts.py"]),
        environment: LIBRARY_ENVIRONMENT,
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox"]
    job_projects: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_job_environments.py", "test_job_projects.py", "test_private_outputs.py"]),
        markers: "not spark",
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox, user namespaces, /dev/fuse, mke2fs"]
    hardware_check: Run { directory: "tests/hardware-check", files: Files::Only(&["test_kvm.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox, user namespaces"]
    job_examples: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_job_examples.py", "test_job_workloads.py"]),
        markers: "not machine_learning",
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js, openssl"]
    sdk: Run {
        directory: "tests/packages",
        files: Files::Only(&[
            "test_analyses.py",
            "test_data.py",
            "test_data_versions.py",
            "test_destinations.py",
            "test_fakes.py",
            "test_frames.py",
            "test_guide.py",
            "test_leases.py",
            "test_questions.py",
            "test_released.py",
            "test_repeats.py",
            "test_requests.py",
            "test_room.py",
        ]),
        markers: "not javascript_runtimes",
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox, user namespaces"]
    machine_learning: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_job_examples.py", "test_job_workloads.py"]),
        markers: "machine_learning and not onnx",
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js, curl"]
    query_engine_with_service: Run { directory: "tests/packages", files: Files::Only(&["test_answers.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, git"]
    installation: Run { directory: "tests/packages", files: Files::Only(&["test_install.py"]), ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, bubblewrap, a working job sandbox, an ONNX model"]
    onnx_scoring: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_job_examples.py"]),
        markers: "onnx",
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js"]
    sql_translator: Run { directory: "packages/sql/tests", environment: LIBRARY_ENVIRONMENT, ..DEFAULT },

    #[ignore = "needs the SDKs, Node.js, openssl, JavaScript runtimes"]
    javascript_runtimes: Run {
        directory: "tests/packages",
        files: Files::Only(&["test_destinations.py"]),
        markers: "javascript_runtimes",
        ..DEFAULT
    },

    #[ignore = "needs the SDKs, Node.js, user namespaces"]
    trusted_host: Run { directory: "tests/packages", files: Files::Only(&["test_tutorial.py"]), ..DEFAULT },
}
