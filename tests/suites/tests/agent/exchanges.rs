//! Parses the recorded request/response exchanges, and compares responses with their expected shapes.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use suites::{ApiResponse, Result, repository};

/// Values of the `$name` variables in the recorded exchanges, keyed by name.
pub type ExchangeVariables = BTreeMap<String, String>;

/// A request and its expected response.
pub struct Exchange {
    /// The `az cleanroom governance` command that sends this request.
    pub command: Option<String>,
    /// Name of the member or user whose agent receives the request.
    pub caller: String,
    pub method: String,
    pub path: String,
    pub body: Option<Value>,
    status: u16,
    /// Expected shape of the response body, or `None` if the body must be empty.
    shape: Option<Value>,
}

/// The recorded exchanges, and every `az cleanroom governance` command in file order.
pub struct RecordedExchanges {
    pub exchanges: Vec<Exchange>,
    pub commands: Vec<String>,
}

/// Loads the recorded exchanges from `tests/data/agent-api.txt`.
pub fn load_exchanges() -> Result<RecordedExchanges> {
    let text = std::fs::read_to_string(repository().join("tests/data/agent-api.txt"))?;
    let mut lines = text.lines().filter(|line| !line.starts_with('#'));
    let mut recorded = RecordedExchanges { exchanges: Vec::new(), commands: Vec::new() };
    let mut command = None;
    while let Some(line) = lines.next() {
        if line.is_empty() {
            command = None;
        } else if let Some(name) = line.strip_prefix("az ") {
            recorded.commands.push(name.to_owned());
            command = Some(name.to_owned());
        } else {
            let answer = lines.next().and_then(|answer| answer.strip_prefix("    "));
            let exchange = parse_exchange(line, answer.ok_or("a request without an answer")?, command.clone());
            recorded.exchanges.push(exchange.map_err(|why| format!("{line}: {why}"))?);
        }
    }
    Ok(recorded)
}

fn parse_exchange(request: &str, answer: &str, command: Option<String>) -> Result<Exchange> {
    let mut words = request.splitn(4, ' ');
    let mut word = || words.next().map(str::to_owned).ok_or("a request has a caller, a method and a path");
    let caller = word()?;
    let method = word()?;
    let path = word()?;
    let body = words.next().map(serde_json::from_str).transpose()?;
    let (status, shape) = answer.split_once(' ').map_or((answer, None), |(status, shape)| (status, Some(shape)));
    let shape = shape.map(|shape| match shape.starts_with(char::is_alphabetic) {
        true => Ok(json!({"error": {"code": format!("={shape}"), "message": "text"}})),
        false => serde_json::from_str(shape),
    });
    Ok(Exchange { command, caller, method, path, body, status: status.parse()?, shape: shape.transpose()? })
}

impl Exchange {
    /// Compares a response with the expected status and shape, and stores newly captured variables in `words`.
    pub fn compare(&self, answer: &ApiResponse, words: &mut ExchangeVariables) -> std::result::Result<(), String> {
        let text = String::from_utf8_lossy(&answer.body);
        if answer.status != self.status {
            return Err(format!("status {}", answer.status));
        }
        match &self.shape {
            None if text.is_empty() => Ok(()),
            None => Err("a body".to_owned()),
            Some(shape) => {
                let body = serde_json::from_str(&text).unwrap_or_else(|_| text.into());
                compare(shape, &body, words).map_err(|(place, why)| format!("{}: {why}", place.trim_start_matches('.')))
            }
        }
    }
}

/// Replaces each `$name` string in a JSON value with that variable's value.
pub fn fill(value: &Value, words: &ExchangeVariables) -> Value {
    let text = |text: &str| text.strip_prefix('$').and_then(|name| words.get(name)).map_or(text, String::as_str).into();
    match value {
        Value::String(string) => text(string),
        Value::Array(items) => items.iter().map(|item| fill(item, words)).collect(),
        Value::Object(members) => {
            members.iter().map(|(name, value)| (name.clone(), fill(value, words))).collect::<Map<_, _>>().into()
        }
        other => other.clone(),
    }
}

/// Replaces each `$name` segment in a path with that variable's value.
pub fn fill_path(path: &str, words: &ExchangeVariables) -> String {
    let segment = |segment: &str| {
        let word = segment.strip_prefix('$').and_then(|name| words.get(name));
        word.map_or(segment, String::as_str).to_owned()
    };
    path.split('/').map(segment).collect::<Vec<_>>().join("/")
}

/// A mismatch in a response body: its JSON path and a description.
type Difference = (String, String);

fn compare(shape: &Value, found: &Value, words: &mut ExchangeVariables) -> std::result::Result<(), Difference> {
    let differs = || Err((String::new(), format!("{found} instead of {shape}")));
    match (shape, found) {
        (Value::String(shape), _) => {
            if matches_shape(shape, found, words) {
                return Ok(());
            }
            let known = shape.strip_prefix('$').and_then(|name| words.get(name));
            Err((String::new(), format!("{found} instead of {:?}", known.unwrap_or(shape))))
        }
        (Value::Array(shapes), Value::Array(items)) => match shapes.as_slice() {
            [shape] if !items.is_empty() => items.iter().enumerate().try_for_each(|(index, item)| {
                compare(shape, item, words).map_err(|(place, why)| (format!("[{index}]{place}"), why))
            }),
            [] if items.is_empty() => Ok(()),
            _ => differs(),
        },
        (Value::Object(shapes), Value::Object(members)) => compare_members(shapes, members, words),
        _ if shape == found => Ok(()),
        _ => differs(),
    }
}

fn compare_members(
    shapes: &Map<String, Value>,
    members: &Map<String, Value>,
    words: &mut ExchangeVariables,
) -> std::result::Result<(), Difference> {
    for (name, shape) in shapes {
        let required = name.strip_suffix('?');
        let name = required.unwrap_or(name);
        match members.get(name) {
            Some(found) => {
                compare(shape, found, words).map_err(|(place, why)| (format!(".{name}{place}"), why))?;
            }
            None if required.is_some() => {}
            None => return Err((format!(".{name}"), "is missing".to_owned())),
        }
    }
    match members.keys().find(|name| !shapes.contains_key(*name) && !shapes.contains_key(&format!("{name}?"))) {
        Some(name) => Err((format!(".{name}"), "is new".to_owned())),
        None => Ok(()),
    }
}

fn matches_shape(shape: &str, found: &Value, words: &mut ExchangeVariables) -> bool {
    match (shape, found) {
        ("any", _) | ("text", Value::String(_)) | ("number", Value::Number(_)) => true,
        (_, Value::String(found)) => match (shape.strip_prefix('='), shape.strip_prefix('$')) {
            (Some(text), _) => text == found,
            (_, Some(name)) => words.entry(name.to_owned()).or_insert_with(|| found.clone()) == found,
            _ => false,
        },
        _ => false,
    }
}
