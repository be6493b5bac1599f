//! Parses the access table in `tests/data/access.tsv`.

use std::collections::BTreeMap;

use suites::{Result, repository};

/// Number of caller kinds. The access table has one column for each.
pub const CALLERS: usize = 13;

/// A response's status and error code. The code is empty if there is no error.
pub type Outcome = (u16, String);

/// A row of the access table: one route and its expected responses.
pub struct Row {
    /// The route as the OpenAPI description lists it, such as `GET /app/contracts`.
    pub route: String,
    /// Expected response for each kind of caller.
    pub outcomes: Vec<Outcome>,
    /// Values for the route's path parameters.
    pub parameters: BTreeMap<String, String>,
    /// The query string, including the leading `?`. Empty if there is no query.
    pub query: String,
    /// The JSON request body, with `<name>` placeholders not yet substituted.
    pub body: String,
}

/// Returns the rows of the access table in order. `is_members_only` selects the outcomes that apply under members-only
/// governance.
pub fn rows(is_members_only: bool) -> Result<Vec<Row>> {
    let text = std::fs::read_to_string(repository().join("tests/data/access.tsv"))?;
    let lines = || text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let usual = lines().filter_map(|line| line.strip_prefix("let ")?.split_once(" = "));
    let usual: BTreeMap<String, String> = usual.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    lines()
        .filter(|line| !line.starts_with("let "))
        .map(|line| {
            parse_row(line, &usual, is_members_only)
                .ok_or_else(|| format!("the table has a line that is no row: {line}").into())
        })
        .collect()
}

fn parse_row(line: &str, usual: &BTreeMap<String, String>, is_members_only: bool) -> Option<Row> {
    let mut parts = line.splitn(4, '|').map(str::trim);
    let mut words = parts.next()?.split_whitespace();
    let route = format!("{} {}", words.next()?, words.next()?);
    let mut let_in = parts.next()?.split(' ');
    let let_in = (let_in.next()?.parse().ok()?, let_in.next().unwrap_or_default().to_owned());
    let outcomes: Option<Vec<Outcome>> =
        words.flat_map(str::chars).map(|letter| outcome(letter, &let_in, is_members_only)).collect();
    let outcomes = outcomes.filter(|outcomes| outcomes.len() == CALLERS)?;
    let mut parameters = usual.clone();
    let mut query = String::new();
    for word in parts.next().unwrap_or_default().split_whitespace() {
        if word.starts_with('?') {
            word.clone_into(&mut query);
        } else {
            let (name, value) = word.split_once('=')?;
            parameters.insert(name.to_owned(), value.to_owned());
        }
    }
    let body = parts.next().unwrap_or("{}").to_owned();
    Some(Row { route, outcomes, parameters, query, body })
}

fn outcome(letter: char, let_in: &Outcome, is_members_only: bool) -> Option<Outcome> {
    let (status, code) = match letter {
        'o' if is_members_only => (401, "SignInNeeded"),
        '.' | 'o' => return Some(let_in.clone()),
        '1' => (401, "InvalidAuthenticationInfo"),
        'H' => (401, ""),
        'S' => (401, "TokenVerifierError"),
        'M' => (403, "CallerNotAuthorized"),
        'T' => (403, "CallerTenantNotAuthorized"),
        'A' => (400, "AttestationMissing"),
        'V' => (400, "VerifySnpAttestationFailed"),
        'K' => (400, "ReportDataMismatch"),
        'J' => (400, "VerifyJwtAttestationFailed"),
        'I' => (403, "TokenClaimMismatch"),
        'O' => (403, "NotProposalOwner"),
        'P' => (403, "NotProposalApprover"),
        'D' => (403, "NotUserDocumentApprover"),
        'N' => (403, "NotParty"),
        _ => return None,
    };
    Some((status, code.to_owned()))
}
