//! The section of the Data tab that lists the parties' data sets and their columns.

use askama::{Template, filters::Safe};
use client::{ContractState, Names};
use tasks::{
    CurrentText,
    data::data_sets::{DataKind, DataSet, DataSets},
};

use crate::{context::PageContext, error_page::Result, page::render_part};

/// Maximum number of data sets shown. `cgs data list` shows all of them.
const MAX_DATA_SETS: usize = 50;

#[derive(Template)]
#[template(path = "contracts/data_sets.html")]
struct DataSetsSection<'a> {
    contract: &'a str,
    all: &'a [DataSet],
    names: &'a Names,
}

/// Renders the section, which is empty unless the viewer is a party and there is data. Tables for queries have their
/// own section. The page also lets owners remove their data, so it must load even if this section cannot.
pub(super) async fn section(visit: &PageContext, now: &CurrentText) -> Result<Safe<String>> {
    if now.state != ContractState::Accepted || visit.session.member_id().is_none() {
        return Ok(Safe(String::new()));
    }
    let mut all = match Box::pin(DataSets::read(visit.service(), &now.id)).await {
        Ok(data) if data.replaced_by.is_none() => data.all,
        Err(why) if why.code() != Some(protocol::codes::NOT_PARTY) => {
            tracing::warn!(%why, "failed to list a contract's data sets");
            Vec::new()
        }
        _ => Vec::new(),
    };
    all.retain(|data| !matches!(data.kind, DataKind::QueryTable { .. }));
    render_part(&DataSetsSection { contract: &now.id, all: &all, names: &visit.names })
}

#[cfg(test)]
mod tests {
    use protocol::imported_tables::SharedColumn;

    use super::*;

    #[test]
    fn partners_names_and_types_stay_text() {
        let data = DataSet {
            awaits_removal: false,
            owner: "<u>".into(),
            name: "<u>".into(),
            kind: DataKind::File { format: "<u>".into() },
            size: None,
            granted_at: None,
            columns: Some(vec![SharedColumn { name: "<u>".into(), kind: "<u>".into(), shape: Some("<u>".into()) }]),
        };
        let section = DataSetsSection { contract: "study", all: &[data], names: &Names::default() };
        let html = section.render().unwrap();
        assert_eq!((html.matches("<u>").count(), html.matches("&#60;u&#62;").count()), (0, 6));
    }
}
