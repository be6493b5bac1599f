//! The routes of the pages. Each form says what it does, which decides who may send it where several people sign for a member.

use std::{pin::Pin, sync::Arc};

use axum::{
    Extension, Router,
    extract::{DefaultBodyLimit, Request, State},
    handler::Handler,
    response::Response,
    routing::{MethodFilter, MethodRouter, on},
};

use crate::{
    state::Site,
    user::{Act, Forms},
};

/// A handler whose type is erased. Otherwise the compiler examines its future again for each function of the router.
type Endpoint = Arc<dyn Fn(Request, Site) -> Pin<Box<dyn Future<Output = Response> + Send>> + Send + Sync>;

/// The routes of an area.
#[derive(Debug, Default)]
pub(crate) struct Routes {
    router: Router<Site>,
    forms: Vec<(String, Act)>,
}

impl Routes {
    /// Creates an area without routes.
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Adds a page. It changes nothing.
    pub(crate) fn page<H, T>(self, path: &str, handler: H) -> Self
    where
        H: Handler<T, Site>,
        T: 'static,
    {
        Self {
            router: self.router.route(path, answer(MethodFilter::GET, erase(handler))),
            ..self
        }
    }

    /// Adds a form, which is sent by POST.
    pub(crate) fn form<H, T>(self, path: &str, act: Act, handler: H) -> Self
    where
        H: Handler<T, Site>,
        T: 'static,
    {
        self.with_form(path, act, |router| {
            router.route(path, answer(MethodFilter::POST, erase(handler)))
        })
    }

    /// Adds a form whose files have at most `max_bytes` together.
    pub(crate) fn upload<H, T>(self, path: &str, act: Act, max_bytes: usize, handler: H) -> Self
    where
        H: Handler<T, Site>,
        T: 'static,
    {
        let limit = DefaultBodyLimit::max(max_bytes);
        let answer = answer(MethodFilter::POST, erase(handler)).layer(limit);
        self.with_form(path, act, |router| router.route(path, answer))
    }

    fn with_form(mut self, path: &str, act: Act, add: impl FnOnce(Router<Site>) -> Router<Site>) -> Self {
        self.forms.push((path.to_owned(), act));
        Self {
            router: add(self.router),
            forms: self.forms,
        }
    }

    /// Hands a value to all handlers of the area.
    pub(crate) fn sharing<T: Clone + Send + Sync + 'static>(self, value: T) -> Self {
        Self {
            router: self.router.layer(Extension(value)),
            ..self
        }
    }

    /// Adds the routes of another area.
    pub(crate) fn merge(mut self, other: Self) -> Self {
        self.forms.extend(other.forms);
        Self {
            router: self.router.merge(other.router),
            forms: self.forms,
        }
    }

    /// Returns the router, and what its forms do.
    pub(crate) fn into_parts(self) -> (Router<Site>, Forms) {
        (self.router, Forms::new(self.forms))
    }
}

fn erase<T: 'static>(handler: impl Handler<T, Site>) -> Endpoint {
    Arc::new(move |request, site| Box::pin(handler.clone().call(request, site)))
}

fn answer(method: MethodFilter, endpoint: Endpoint) -> MethodRouter<Site> {
    on(method, move |State(site): State<Site>, request: Request| {
        endpoint(request, site)
    })
}
