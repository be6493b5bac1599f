//! Checks that a recovery drill covers the profile's own service.

use super::{Consortium, succeed};

#[test]
#[ignore = "slow"]
fn drill_fails_for_backup_of_another_service() {
    let [own, other] = [(); 2].map(|()| Consortium::found());
    for consortium in [&own, &other] {
        succeed(&consortium.founder, &["member rehearse", "service backup copy"]);
    }
    let foreign = format!("service rehearse {}", other.founder.directory.join("copy").display());
    own.founder.run_line(&foreign).expect_exit(14);
    succeed(&own.founder, &["service rehearse copy"]);

    let record = own.founder.run_line(&format!("{foreign} --output json")).json(14);
    assert_eq!(record["isRecoverable"], false);
    let certificate = other.node.directory.join("service_cert.pem");
    succeed(&own.founder, &[&format!("{foreign} --service-cert {}", certificate.display())]);
}
