//! The shapes of join keys, which owners share with the parties in their grants (D248).

use client::Service;
use itertools::Itertools;
use protocol::imported_tables::DescribedInput;
use tabular::{KeyShape, typed::KnownShapes};

use super::{provide::or_default, tables::data_name};
use crate::queries::DescribedTable;

/// The grants of a contract, as far as the caller may list them.
#[derive(Debug, Clone, Default)]
pub struct SharedShapes(pub(super) Vec<DescribedInput>);

impl SharedShapes {
    pub async fn read(service: &Service, contract: &str) -> client::Result<Self> {
        or_default(crate::if_found(service.described_inputs(contract).await)).map(Option::unwrap_or_default).map(Self)
    }

    /// Returns what the IDs of people in the `owner`'s table for queries `name` are compared with.
    pub fn for_people(&self, owner: &str, name: &str) -> KnownShapes {
        self.collect(owner, name, |grant| grant.shape.as_deref())
    }

    /// Returns what a column in the `owner`'s table for jobs `name` is compared with: the columns that have its name.
    pub(super) fn for_column(&self, owner: &str, name: &str, column: &str) -> KnownShapes {
        let mut known = self.collect(owner, name, |grant| {
            grant.columns.iter().flatten().find(|shared| shared.name.to_lowercase() == column)?.shape.as_deref()
        });
        // Every table can have its own `id`.
        known.others.retain(|_| column != "id");
        known
    }

    fn collect(&self, owner: &str, name: &str, shape_in: impl Fn(&DescribedInput) -> Option<&str>) -> KnownShapes {
        let mut known = KnownShapes::default();
        for grant in &self.0 {
            let shape = shape_in(grant).and_then(|shape| shape.parse().ok());
            if grant.input.owner == owner && grant.input.data == name {
                known.previous = shape;
            } else {
                known.others.extend(shape.map(|shape| (format!("the table {:?}", grant.input.data), shape)));
            }
        }
        known
    }

    /// Says why one query cannot read these tables, if the IDs of two of them would not match.
    pub(crate) fn conflict<'a>(&self, tables: impl IntoIterator<Item = &'a DescribedTable>) -> Option<String> {
        let shape_of = |table: &DescribedTable| self.for_people(&table.owner, data_name(&table.table)).previous;
        let shapes = tables.into_iter().filter_map(|table| Some((table.name.as_str(), shape_of(table)?))).collect_vec();
        let [first, second] = shapes.iter().array_combinations().find(|[first, second]| !first.1.agrees(&second.1))?;
        Some(KeyShape::describe_conflict((first.0, &first.1), (second.0, &second.1)))
    }
}
