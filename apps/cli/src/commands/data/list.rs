//! `cgs data list`, which shows the data that a contract's parties have provided.

use tasks::{
    data::data_sets::{DataSet, DataSets},
    error::Result,
    format_minute,
    members::directory::MemberDirectory,
};

use crate::{
    context::{Context, Session},
    output::{Table, one_line},
};

pub(super) async fn run(contract: &str, session: &Session, context: &Context) -> Result {
    session.require_accepted(contract).await?;
    let (data, people) = tokio::try_join!(DataSets::read(session, contract), session.people())?;
    context.show(&data.all, || {
        if data.all.is_empty() {
            let provide = context.command(&format!("data provide {contract} PATH"));
            return format!("no data was found for {contract}. To provide yours, run: {provide}");
        }
        data.all.iter().map(|data| format_data_set(data, &people)).collect()
    })?;
    if data.all.iter().any(DataSet::hides_columns) {
        context.note(format!(
            "note: to share a table's column names and types, its owner runs: cgs data provide {contract} PATH \
             --share-columns"
        ));
    }
    if data.has_only_tables {
        context.note("note: this node is too old to list data sets, so only tables for queries are shown");
    }
    Ok(())
}

fn format_data_set(data: &DataSet, people: &MemberDirectory) -> String {
    let time = data.granted_at.map(|time| format!(", granted {}", format_minute(time)));
    let head = format!("{}/{}: {}{}", people.name(&data.owner), data.name, data.summary(), time.unwrap_or_default());
    let mut columns = Table::pairs();
    for column in data.columns.iter().flatten() {
        let shape = column.shape.as_ref().map(|shape| format!(", like {shape}")).unwrap_or_default();
        columns.row([String::new(), column.name.clone(), one_line(&format!("{}{shape}", column.kind)).into_owned()]);
    }
    let hidden = if data.hides_columns() { "  the owner has not shared the columns\n" } else { "" };
    format!("{}\n{columns}{hidden}", one_line(&head))
}

#[cfg(test)]
mod tests {
    use protocol::imported_tables::SharedColumn;
    use tasks::data::data_sets::DataKind;

    use super::*;

    #[test]
    fn names_and_types_cannot_add_lines() {
        let mut data = DataSet {
            owner: "aaaa1111".into(),
            name: "a\nb".into(),
            kind: DataKind::ImportedTable,
            size: None,
            granted_at: None,
            awaits_removal: false,
            columns: Some(vec![SharedColumn { name: "c\nd".into(), kind: "text\ne".into(), shape: None }]),
        };
        let people = crate::testing::people();
        assert_eq!(format_data_set(&data, &people), "ada/a\\nb: imported table\n  c\\nd  text\\ne\n");
        data.columns = None;
        assert!(format_data_set(&data, &people).ends_with("has not shared the columns\n"));
    }
}
