use super::{Actor, ApiRoute, RouteMethod};

/// The route table, indexed by actor and then by number of path segments.
pub struct RouteTable {
    app: Vec<Vec<Resource>>,
    gov: Vec<Vec<Resource>>,
    node: Vec<Vec<Resource>>,
}

/// A path template and its routes, one per HTTP method.
pub struct Resource {
    /// The path template after the actor prefix, including parameter placeholders.
    pub path: &'static str,
    segments: Vec<Segment>,
    /// The routes for this path, ordered by HTTP method.
    routes: Vec<&'static ApiRoute>,
    /// The value of the `allow` header.
    pub allow: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Segment {
    Literal(&'static str),
    /// A parameter's name, and the literal text that follows the parameter in its segment.
    Parameter(&'static str, &'static str),
}

pub enum RouteMatch<'a> {
    /// The matching route and the values of its path parameters.
    Route(&'static ApiRoute, Vec<(&'static str, String)>),
    /// The path exists but does not support the request's method (405).
    OtherMethods(&'a Resource),
    /// No resource has this path (404).
    Nothing,
}

impl RouteTable {
    pub fn new(routes: impl Iterator<Item = &'static ApiRoute> + Clone) -> Self {
        let of = |actor: Actor| {
            let mut resources = Vec::new();
            routes.clone().filter(|route| route.actors.contains(&actor)).for_each(|route| add(&mut resources, route));
            index_by_segment_count(resources)
        };
        Self { app: of(Actor::App), gov: of(Actor::Gov), node: of(Actor::Node) }
    }

    fn index_for(&self, actor: Actor) -> &[Vec<Resource>] {
        match actor {
            Actor::App => &self.app,
            Actor::Gov => &self.gov,
            Actor::Node => &self.node,
        }
    }

    pub fn resources(&self, actor: Actor) -> impl Iterator<Item = &Resource> {
        self.index_for(actor).iter().flatten()
    }

    /// Looks up `path`, which excludes the actor prefix. If several templates match, the one with the most specific
    /// segments wins.
    pub fn find(&self, actor: Actor, verb: Option<RouteMethod>, path: &str) -> RouteMatch<'_> {
        if !path.starts_with('/') {
            return RouteMatch::Nothing;
        }
        let segments = path.bytes().filter(|byte| *byte == b'/').count();
        let resources = self.index_for(actor).get(segments).map_or(&[][..], Vec::as_slice);
        if resources.is_empty() {
            return RouteMatch::Nothing;
        }
        let path: Vec<&str> = split(path).collect();
        let Some(resource) = resources.iter().find(|resource| resource.matches(&path)) else {
            return RouteMatch::Nothing;
        };
        let of = |verb: Option<RouteMethod>| resource.routes.iter().find(|route| Some(route.verb) == verb);
        let route = match verb {
            // `HEAD` falls back to the `GET` route. The connection layer omits the body.
            Some(RouteMethod::Head) => of(verb).or_else(|| of(Some(RouteMethod::Get))),
            _ => of(verb),
        };
        match route {
            Some(route) => RouteMatch::Route(route, resource.parameters(&path)),
            None => RouteMatch::OtherMethods(resource),
        }
    }
}

fn add(resources: &mut Vec<Resource>, route: &'static ApiRoute) {
    match resources.iter_mut().find(|resource| resource.path == route.path) {
        Some(resource) => resource.routes.push(route),
        None => {
            resources.push(Resource {
                path: route.path,
                segments: split(route.path).map(Segment::parse).collect(),
                routes: vec![route],
                allow: String::new(),
            });
        }
    }
}

fn index_by_segment_count(resources: Vec<Resource>) -> Vec<Vec<Resource>> {
    let longest = resources.iter().map(|resource| resource.segments.len()).max().unwrap_or(0);
    let mut arranged: Vec<Vec<Resource>> = (0..=longest).map(|_| Vec::new()).collect();
    for mut resource in resources {
        resource.routes.sort_by_key(|route| route.verb);
        let verbs = resource.routes.iter().map(|route| route.verb.name());
        resource.allow = std::iter::once("OPTIONS").chain(verbs).collect::<Vec<_>>().join(", ");
        if let Some(same_length) = arranged.get_mut(resource.segments.len()) {
            same_length.push(resource);
        }
    }
    for same_length in &mut arranged {
        same_length
            .sort_by_key(|resource| resource.segments.iter().map(|segment| segment.specificity()).collect::<Vec<_>>());
    }
    arranged
}

fn split(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').skip(1)
}

impl Segment {
    fn parse(text: &'static str) -> Self {
        match text.strip_prefix('{').and_then(|rest| rest.split_once('}')) {
            Some((name, behind)) => Self::Parameter(name, behind),
            None => Self::Literal(text),
        }
    }

    /// Returns a sort key that orders literal segments first, then parameters with a suffix, then plain parameters.
    fn specificity(self) -> u8 {
        match self {
            Self::Literal(_) => 0,
            Self::Parameter(_, "") => 2,
            Self::Parameter(..) => 1,
        }
    }

    /// Matches `text` against this segment. Returns the parameter value or the literal text, or `None` if it does not
    /// match.
    fn value(self, text: &str) -> Option<&str> {
        match self {
            Self::Literal(literal) => (literal == text).then_some(text),
            Self::Parameter(_, behind) => text.strip_suffix(behind).filter(|value| !value.is_empty()),
        }
    }
}

impl Resource {
    /// Returns this path's routes, ordered by HTTP method.
    pub fn routes(&self) -> impl Iterator<Item = &'static ApiRoute> + use<'_> {
        self.routes.iter().copied()
    }

    pub fn parameter_names(&self) -> impl Iterator<Item = &'static str> + use<'_> {
        self.segments.iter().filter_map(|segment| match segment {
            Segment::Parameter(name, _) => Some(*name),
            Segment::Literal(_) => None,
        })
    }

    fn matches(&self, path: &[&str]) -> bool {
        path.iter().zip(&self.segments).all(|(text, segment)| segment.value(text).is_some())
    }

    fn parameters(&self, path: &[&str]) -> Vec<(&'static str, String)> {
        let value = |(text, segment): (&str, &Segment)| match segment {
            Segment::Parameter(name, _) => Some((*name, segment.value(text)?.to_owned())),
            Segment::Literal(_) => None,
        };
        path.iter().copied().zip(&self.segments).filter_map(value).collect()
    }
}
