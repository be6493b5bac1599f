//! Reports the time of each test.

use std::cmp::Reverse;

use crate::Result;
use crate::outcome::TimedTest;
use crate::places::target;
use crate::report::headline;

const SHOWN: usize = 30;

/// Prints the slowest tests, and writes all tests to a JUnit report.
pub(crate) fn report(mut tests: Vec<TimedTest>) -> Result<()> {
    tests.sort_by_key(|test| Reverse(test.took));
    headline("The slowest tests");
    println!("  elapsed       CPU");
    for TimedTest { name, took, cpu_time, .. } in tests.iter().take(SHOWN) {
        println!("{:7.1} s {:7.1} s  {name}", took.as_secs_f64(), cpu_time.as_secs_f64());
    }
    let file = target().join("junit.xml");
    std::fs::write(&file, junit(&tests))?;
    println!("The times of all tests are in {}", file.display());
    Ok(())
}

fn junit(tests: &[TimedTest]) -> String {
    let failures = tests.iter().filter(|test| test.has_failed).count();
    let mut xml = format!("<testsuite name=\"cgs\" tests=\"{}\" failures=\"{failures}\">\n", tests.len());
    for test in tests {
        let name = test.name.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;");
        xml += &format!(
            "<testcase classname=\"cgs\" name=\"{}\" time=\"{:.3}\">\
             <properties><property name=\"cpu\" value=\"{:.2}\"/></properties>{}</testcase>\n",
            name.replace(char::is_control, " "),
            test.took.as_secs_f64(),
            test.cpu_time.as_secs_f64(),
            if test.has_failed { "<failure/>" } else { "" },
        );
    }
    xml + "</testsuite>\n"
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{TimedTest, junit};

    #[test]
    fn report_has_escaped_names_times_and_failures() {
        let xml = junit(&[TimedTest {
            name: "test_a[<\"&]".to_owned(),
            took: Duration::from_millis(1500),
            cpu_time: Duration::ZERO,
            has_failed: true,
        }]);
        assert!(xml.contains(r#"name="test_a[&lt;&quot;&amp;]" time="1.500""#), "{xml}");
        assert!(xml.contains(r#"failures="1""#) && xml.contains("<failure/>"), "{xml}");
    }
}
