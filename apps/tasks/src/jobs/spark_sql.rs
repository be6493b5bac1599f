//! Finds parameters in Spark SQL that are written as for `DuckDB`. Spark's parser needs Java, which an author may lack.

use protocol::jobs::ScriptKind;

use super::{script::Script, sql_tokens::tokens};

impl Script {
    /// Fails if Spark SQL refers to one of these parameters as `$name`, which would waste an approved run.
    ///
    /// # Errors
    /// A phrase that gives the line and the correct form.
    pub fn check_spark_parameters<'a>(&self, names: impl IntoIterator<Item = &'a String>) -> Result<(), String> {
        if self.kind != ScriptKind::SparkSql {
            return Ok(());
        }
        let names: Vec<&str> = names.into_iter().map(String::as_str).collect();
        let mut line = 1;
        for token in tokens(&self.text, self.kind) {
            if let Some(name) = token.strip_prefix('$').filter(|name| names.contains(name)) {
                return Err(format!(
                    "line {line} of the script contains ${name}. In Spark SQL, write this parameter as :{name}"
                ));
            }
            line += token.matches('\n').count();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dollar_parameter_is_refused_outside_quotes_and_comments() {
        let check = |kind, text: &str| Script::new(kind, text).unwrap().check_spark_parameters(&["age".to_owned()]);
        let valid = r#"select :age, 'é\' $age', "$age", `$age`, r'\', '$age' /* /* € */ $age */ € -- it's $age"#;
        assert_eq!(check(ScriptKind::SparkSql, valid), Ok(()));
        let invalid = format!("{valid}\nwhere a>$age");
        assert!(check(ScriptKind::SparkSql, &invalid).unwrap_err().starts_with("line 2"));
        assert_eq!(check(ScriptKind::Sql, &invalid), Ok(()));
    }
}
