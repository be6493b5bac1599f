//! The contract `sample` of `cgs dev --answers`: synthetic tables and an approved analysis, ready for a first question.

mod tables;

use std::{fs::File, io::BufWriter, path::Path};

use client::{Approver, ApproverKind, UserBallot, UserDraft};
use crypto::age::{Encryptor, Identity};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use tabular::Table;
use tasks::{
    data::tables::{NewTable, write_and_propose},
    error::{Result, TaskError},
    queries::SampleQuery,
    voting::decisions::DocumentBallot,
};

use super::consortium::Party;
use tables::{Owner, SampleTable};

pub(super) const CONTRACT: &str = "sample";
pub(super) const BUDGET: &str = "privacy of people: rho 1; only approved analyses";
const BUDGET_NAME: &str = "privacy of people";
const QUERY: &str = "sample.spending";
pub const TITLE: &str = "Insurance claims by ward";

/// A sample table that its owner has described and encrypted.
pub(super) struct EncryptedTable {
    name: &'static str,
    owner: Owner,
    table: Table,
    key: Identity,
}

/// Generates the tables of the parties `hospital` and `insurer`, and encrypts them into the folder `data`.
pub(super) fn encrypt_tables(hospital: &str, insurer: &str, data: &Path) -> Result<Vec<EncryptedTable>> {
    let tables = tables::generate().into_iter();
    tables.map(|table| encrypt(&table, table.owner.choose(hospital, insurer), data)).collect()
}

/// Has the hospital and the insurer publish their tables and approve an analysis. The hospital is the contract's
/// reviewer, so the insurer asks the first question.
pub(super) async fn agree(hospital: &Party, insurer: &Party, tables: &[EncryptedTable]) -> Result<SampleQuery> {
    try_join_all(tables.iter().map(|table| publish(table, table.owner.choose(hospital, insurer)))).await?;
    approve_query([insurer, hospital]).await?;
    Ok(SampleQuery {
        contract: CONTRACT.to_owned(),
        document: QUERY.to_owned(),
        asker: insurer.name.clone(),
        reviewer: hospital.name.clone(),
    })
}

fn encrypt(sample: &SampleTable, owner: &str, data: &Path) -> Result<EncryptedTable> {
    let name = sample.name;
    let table = description(sample, owner)?;
    let key = Identity::generate()?;
    // The folder is shared with the contract `trial`, whose tables can have the same names.
    let path = data.join(format!("{name}.{CONTRACT}.age"));
    let file = File::create_new(&path).map_err(TaskError::file(&path))?;
    let mut output = Encryptor::new(&[key.recipient()], BufWriter::new(file)).map_err(|why| failure(name, why))?;
    tabular::convert(&table, sample.csv.as_bytes(), &mut output).map_err(|why| failure(name, why))?;
    let written = output.finish().and_then(|mut output| std::io::Write::flush(&mut output));
    written.map_err(TaskError::file(&path))?;
    Ok(EncryptedTable { name, owner: sample.owner, table, key })
}

async fn publish(encrypted: &EncryptedTable, owner: &Party) -> Result {
    let EncryptedTable { name, table, key, .. } = encrypted;
    let new = NewTable::new(CONTRACT, name, &owner.id, table);
    let proposal = new.propose(new.progress(&owner.service).await?, &owner.service).await?;
    owner.service.put_secret(CONTRACT, name, &key.to_key_file()?).await?;
    if let Some(proposal) = proposal {
        new.accept(&proposal, &owner.service).await?;
    }
    Ok(())
}

fn description(sample: &SampleTable, owner: &str) -> Result<Table> {
    let document = json!({"table": {
        "data": format!("{owner}/{}", sample.name), "budget": BUDGET_NAME,
        "person": {"column": "email", "kind": "email"}, "rows": sample.rows, "columns": sample.columns,
    }});
    Table::from_document(&document).map_err(|why| failure(sample.name, why))
}

fn failure(table: &str, why: impl std::fmt::Display) -> TaskError {
    TaskError::Demo(format!("cannot create the sample table {table}: {why}"))
}

fn analysis() -> Value {
    json!({"analysis": {
        "language": "people_3",
        "title": TITLE,
        "text": "people in patients and claims\nwith patients.age $youngest to 99\nby patients.ward as \"Ward\"\n\
                 sum total claims.amount 0 to 3000 as \"Amount claimed\" in \"EUR\"",
        "parameters": {"youngest": {"type": "integer", "least": 18, "most": 70}},
        "smallestGroup": 10,
        "amounts": {BUDGET_NAME: "0.02"},
    }})
}

/// Has the first of the table owners propose the analysis, and both approve it.
async fn approve_query(owners: [&Party; 2]) -> Result {
    let [author, _] = owners.map(|owner| &owner.service);
    let approvers = owners.map(|owner| Approver { id: owner.id.clone(), kind: ApproverKind::Member });
    let draft =
        UserDraft { contract: CONTRACT, data: analysis(), approvers: Some(approvers.to_vec()), ..UserDraft::default() };
    write_and_propose(QUERY, &draft, author).await?;
    let document = author.user_document(QUERY).await?;
    for Party { service, .. } in owners {
        DocumentBallot::check(&document, (UserBallot::Accepted, None), service).await?.sign(service).await?;
    }
    Ok(())
}
