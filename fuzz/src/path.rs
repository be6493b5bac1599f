//! Fuzz target for request paths.

use std::sync::OnceLock;

use node::api::{
    actor::Actor,
    routes::{self, RouteMatch, RouteMethod, RouteTable},
};

const VERBS: [Option<RouteMethod>; 6] = [
    None,
    Some(RouteMethod::Get),
    Some(RouteMethod::Head),
    Some(RouteMethod::Post),
    Some(RouteMethod::Put),
    Some(RouteMethod::Delete),
];

/// Looks up the input as a request path with every HTTP method.
///
/// # Panics
/// Panics if a path does not match the route it resolves to, or if different methods resolve to different resources.
pub fn run(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let (actor, path) = Actor::split_path(&text);
    assert!(text.ends_with(path) && (path.len() == text.len() || path.starts_with('/')));
    let mut resources = Vec::new();
    for verb in VERBS {
        match table().find(actor, verb, path) {
            RouteMatch::Route(route, params) => {
                // Every GET route also handles HEAD.
                let is_head = verb == Some(RouteMethod::Head) && route.verb == RouteMethod::Get;
                assert!(Some(route.verb) == verb || is_head, "{verb:?} {}", route.path);
                assert_eq!(fill_route(route.path, &params), path);
                resources.push(Some(route.path));
            }
            RouteMatch::OtherMethods(resource) => {
                assert!(verb.is_none_or(|verb| !resource.allow.split(", ").any(|allowed| allowed == verb.name())));
                resources.push(Some(resource.path));
            }
            RouteMatch::Nothing => resources.push(None),
        }
    }
    resources.dedup();
    assert_eq!(resources.len(), 1, "all verbs lead to the same resource, or none");
}

/// Substitutes the parameters, in order, into a route's path template.
fn fill_route(route: &str, params: &[(&'static str, String)]) -> String {
    let mut params = params.iter();
    let segments: Vec<String> = route.split('/').map(|segment| fill(segment, &mut params)).collect();
    assert!(params.next().is_none(), "more parameters than {route} has");
    segments.join("/")
}

fn fill<'a>(segment: &str, params: &mut impl Iterator<Item = &'a (&'static str, String)>) -> String {
    let Some((name, behind)) = segment.strip_prefix('{').and_then(|rest| rest.split_once('}')) else {
        return segment.to_owned();
    };
    let (found, value) = params.next().expect("a parameter");
    assert!(*found == name && !value.is_empty() && !value.contains('/'), "{found} is {value:?}");
    format!("{value}{behind}")
}

fn table() -> &'static RouteTable {
    static TABLE: OnceLock<RouteTable> = OnceLock::new();
    TABLE.get_or_init(|| RouteTable::new(routes::all().collect::<Vec<_>>().into_iter()))
}
