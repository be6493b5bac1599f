//! The deposit gate against a node whose memory is encrypted, but whose program is not attested.

use serde_json::Value;
use suites::{Result, cgs};

use super::host::{Service, isolated};

#[test]
#[ignore = "needs user namespaces, /dev/fuse"]
fn strict_profile_deposits_with_an_unattested_program_only_after_accepting_that() -> Result<()> {
    isolated(async |host| {
        let service = Service::found(&host, "google").await?;
        let profiles = host.directory.join("profiles");
        let member = service.consortium.first();
        let login = service.node.log_in(&profiles, "owner", member, &["--strict"])?;
        login.expect_success("cgs login")?;
        let put = |risks: &[&str]| {
            let mut arguments = vec!["secret", "put", "c", "key", "--value", "synthetic"];
            arguments.extend(risks.iter().flat_map(|risk| ["--accept", *risk]));
            cgs(&profiles, &arguments)
        };
        let stored = || -> Result<usize> {
            let listed = cgs(&profiles, &["secret", "list", "c", "--output", "json"])?;
            Ok(serde_json::from_str::<Vec<Value>>(&listed.expect_success("cgs secret list")?)?.len())
        };

        let mut risks = vec![
            "unproven-custody",
            "sole-decryptor",
            "custom-rules",
            "existing-contract",
        ];
        let refused = put(&risks)?;
        assert_eq!(refused.code, 12, "{}", refused.stderr);
        assert!(
            refused.stderr.contains("--accept unattested-program"),
            "{}",
            refused.stderr
        );
        assert_eq!(stored()?, 0);

        risks.push("unattested-program");
        put(&risks)?.expect_success("cgs secret put")?;
        assert_eq!(stored()?, 1);
        Ok(())
    })
}
