//! The response for the forms that edit a draft.

use askama::Template;
use axum::response::Response;
use http::StatusCode;

use crate::page::page_with;

/// Renders a form page, with status 422 if there is a validation problem.
pub(super) fn form_page(template: &impl Template, problem: Option<&str>) -> Response {
    let status = if problem.is_some() { StatusCode::UNPROCESSABLE_ENTITY } else { StatusCode::OK };
    page_with(status, template)
}
