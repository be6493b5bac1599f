//! Finds the names under which a script reads its inputs, so that its author need not list them.

use std::collections::{BTreeMap, BTreeSet};

use protocol::{imported_tables::is_imported, jobs::JobInput};

use super::{script::Script, sql_tokens::tokens};

/// Keywords that a table follows.
const BEFORE_TABLE: [&str; 8] = ["from", "join", "table", "copy", "pivot", "unpivot", "describe", "summarize"];

/// Keywords that end a list of tables.
const AFTER_TABLES: [&str; 16] = [
    "select",
    "where",
    "group",
    "having",
    "qualify",
    "window",
    "order",
    "limit",
    "union",
    "except",
    "intersect",
    "values",
    "with",
    "to",
    "cluster",
    "distribute",
];

/// Functions in whose arguments `FROM` precedes a value.
const FUNCTIONS_WITH_FROM: [&str; 4] = ["extract", "trim", "substring", "overlay"];

/// What is known about the tokens within one pair of parentheses.
#[derive(Default)]
struct Scope<'a> {
    /// The token before the opening parenthesis.
    opener: &'a str,
    is_in_table_list: bool,
    /// The common table expression that these parentheses define. Inside them, its name can still be an input.
    defines: Option<&'a str>,
}

impl Script {
    /// Returns the tables that SQL reads without defining them, or the literal names that Python passes to
    /// `cgs_job.table` and `cgs_job.inputs`. They are in lower case.
    pub fn input_references(&self) -> BTreeSet<String> {
        if !self.kind.is_sql() {
            let modules = self.files.iter().filter(|(path, _)| path.ends_with(".py"));
            let texts = modules.map(|(_, text)| text).chain([&self.text]);
            return texts.flat_map(|text| python_references(text)).collect();
        }
        let text = self.text.to_lowercase();
        let is_code = |token: &&str| !(token.trim().is_empty() || token.starts_with("--") || token.starts_with("/*"));
        sql_references(&tokens(&text, self.kind).filter(is_code).collect::<Vec<_>>())
    }

    /// Checks that SQL names no raw input as a view, which only an imported table has (D227). `owner_name` returns
    /// what an author writes for a member ID.
    pub(super) fn check_views(
        &self,
        inputs: &BTreeMap<String, JobInput>,
        owner_name: impl Fn(&str) -> String,
    ) -> Result<(), String> {
        if !self.kind.is_sql() {
            return Ok(());
        }
        let references = self.input_references();
        let raw = inputs.iter().find(|(name, input)| !is_imported(&input.format) && references.contains(*name));
        let Some((name, JobInput { owner, data, format, .. })) = raw else {
            return Ok(());
        };
        let files = match format.rsplit('.').next() {
            Some("tar" | "parts") => format!("{name}/**"),
            Some("") | None => name.clone(),
            Some(_) => format!("{name}.{format}"),
        };
        let alternative = match self.kind.is_spark() {
            true => "use spark.read in a PySpark job".to_owned(),
            false => format!("call read_csv, read_json or read_parquet on 'inputs/{files}'"),
        };
        Err(format!(
            "the script reads {name} as a view, but that input is a raw file. Have its owner provide it as a table, \
             or {alternative} and choose {}/{data} as an input",
            owner_name(owner)
        ))
    }
}

fn python_references(text: &str) -> impl Iterator<Item = String> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let uses = lines.flat_map(|line| line.split("cgs_job.").skip(1));
    uses.filter_map(|after| {
        let argument = after.strip_prefix("table(").or_else(|| after.strip_prefix("inputs["))?;
        let (name, rest) = argument.trim_start().strip_prefix(['"', '\''])?.split_once(['"', '\''])?;
        rest.trim_start().starts_with([')', ']', ',']).then(|| name.to_owned())
    })
}

fn sql_references(tokens: &[&str]) -> BTreeSet<String> {
    let at = |index: usize, distance: isize| {
        let token = index.checked_add_signed(distance).and_then(|index| tokens.get(index));
        token.copied().unwrap_or_default()
    };
    let mut found = BTreeSet::new();
    let mut defined = BTreeSet::new();
    let (mut scope, mut outer) = (Scope::default(), Vec::new());
    let (mut expects_table, mut is_creating) = (false, false);
    // The name before the parentheses that closed last, as in `name (a, b) AS (`.
    let mut last_opener = "";
    for (index, &token) in tokens.iter().enumerate() {
        let is_table = std::mem::take(&mut expects_table);
        match token {
            "(" => {
                let as_distance = (-3..0).find(|distance| {
                    let between = (distance + 1..0).map(|distance| at(index, distance));
                    at(index, *distance) == "as"
                        && between.into_iter().all(|word| matches!(word, "not" | "materialized"))
                });
                let name = as_distance.map(|distance| at(index, distance - 1));
                let inner = Scope {
                    opener: at(index, -1),
                    is_in_table_list: is_table,
                    defines: name.map(|name| if name == ")" { last_opener } else { name }),
                };
                outer.push(std::mem::replace(&mut scope, inner));
                expects_table = is_table;
            }
            ")" => {
                last_opener = scope.opener;
                defined.extend(scope.defines.map(unquoted));
                scope = outer.pop().unwrap_or_default();
            }
            ";" => scope = Scope::default(),
            "," => expects_table = scope.is_in_table_list,
            "create" => is_creating = true,
            "or" | "replace" | "temp" | "temporary" | "table" | "view" | "if" | "not" | "exists" if is_creating => {}
            _ if std::mem::take(&mut is_creating) => drop(defined.insert(unquoted(token))),
            "from" if FUNCTIONS_WITH_FROM.contains(&scope.opener) => {}
            "from" if at(index, -1) == "distinct" && matches!(at(index, -2), "is" | "not") => {}
            _ if BEFORE_TABLE.contains(&token) => {
                scope.is_in_table_list |= token == "from";
                expects_table = true;
            }
            _ if AFTER_TABLES.contains(&token) => scope.is_in_table_list = false,
            _ if is_table && (at(index, -1) == "copy" || !matches!(at(index, 1), "(" | "." | ":")) => {
                let name = unquoted(token);
                let is_name = name.chars().all(|c| c.is_alphanumeric() || c == '_');
                if is_name && !defined.contains(name) {
                    found.insert(name.to_owned());
                }
            }
            _ => {}
        }
    }
    found
}

fn unquoted(token: &str) -> &str {
    token.trim_matches(['"', '`'])
}

#[cfg(test)]
mod tests {
    use protocol::jobs::ScriptKind::{Python, SparkSql, Sql};

    use super::*;

    #[test]
    fn only_tables_that_the_script_does_not_define_are_references() {
        for (kind, text, expected) in [
            (Sql, "SELECT x, y FROM A JOIN \"b\" USING (x, y), c AS d ORDER BY x, y", "a b c"),
            (Sql, "FROM (a JOIN b ON f(x, y)), (SELECT x, y FROM c) t(x, y), range(3)", "a b c"),
            (Sql, "SELECT 'from x\\', extract(day FROM y) /* from z */ FROM a -- join w", "a"),
            (Sql, "FROM a WHERE x IS DISTINCT FROM y AND x IN (SELECT x FROM b)", "a b"),
            (Sql, "WITH a AS (FROM a), t(x) AS MATERIALIZED (FROM b) FROM a, t", "a b"),
            (Sql, "CREATE OR REPLACE TEMP TABLE t AS FROM a; COPY t TO 'x'; COPY b (x) TO 'y'", "a b"),
            (Sql, "PIVOT a ON x, y; FROM 'inputs/b.csv', other.c", "a"),
            (Sql, "FROM a, b: read_csv('inputs/b.csv')", "a"),
            (SparkSql, "SELECT 'it\\'s from x' FROM `a`", "a"),
            (Python, "cgs_job.table('a'), cgs_job.inputs[\"b\"]\n# cgs_job.table('c')\ncgs_job.table('d' + x)", "a b"),
        ] {
            let found = Vec::from_iter(Script::new(kind, text).unwrap().input_references());
            assert_eq!(found.join(" "), expected, "{text}");
        }
    }

    #[test]
    fn d227_only_an_imported_table_is_a_view() {
        for (kind, text, format, cure) in [
            (Sql, "FROM Claims", "csv.gz", Some("'inputs/claims.csv.gz'")),
            (Sql, "FROM claims", "csv.parts", Some("'inputs/claims/**'")),
            (SparkSql, "SELECT * FROM claims", "csv", Some("spark.read")),
            (Sql, "FROM claims", "table.parquet", None),
            (Sql, "CREATE VIEW claims AS FROM read_csv('inputs/claims.csv'); FROM claims", "csv", None),
            (Python, "cgs_job.inputs['claims']", "csv", None),
        ] {
            let inputs = serde_json::json!({"claims": {"owner": "a", "data": "c", "format": format, "version": ""}});
            let inputs = serde_json::from_value(inputs).unwrap();
            let checked = Script::new(kind, text).unwrap().check_views(&inputs, str::to_uppercase);
            match cure {
                Some(cure) => {
                    let why = checked.unwrap_err();
                    assert!(
                        why.contains(cure) && why.contains("as a table") && why.ends_with("A/c as an input"),
                        "{why}"
                    );
                }
                None => assert_eq!(checked, Ok(()), "{text}"),
            }
        }
    }
}
