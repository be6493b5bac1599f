//! The headline and tabs that all pages of a contract's workspace share.

use askama::{Template, filters::Safe};
use client::ContractState;
use tasks::CurrentText;

use crate::{contract_tabs::Tab, page::render};

#[derive(Template)]
#[template(path = "contracts/header.html")]
struct WorkspaceHeader<'a> {
    now: &'a CurrentText,
    current: Tab,
    tabs: &'a [Tab],
}

impl WorkspaceHeader<'_> {
    /// Returns the tab that the contract's own URL shows.
    fn first_tab(&self) -> Tab {
        self.tabs.first().copied().unwrap_or(Tab::Overview)
    }

    fn url(&self, tab: &Tab) -> String {
        let tab = if *tab == self.first_tab() { Tab::Overview } else { *tab };
        tab.url(&self.now.id)
    }
}

/// Renders the header. A contract that is not accepted yet has no activity, and starts with its text.
pub(super) fn html(now: &CurrentText, current: Tab) -> askama::Result<Safe<String>> {
    let tabs: &[Tab] = match now.state {
        ContractState::Accepted => &Tab::ALL,
        _ => &[Tab::Agreement, Tab::Data],
    };
    render(&WorkspaceHeader { now, current, tabs }).map(Safe)
}
