//! Writes the names of tables and columns in the SQL of templates and examples.

use tasks::queries::AvailableTables;

use super::parameters::ColumnRef;

/// The words that DuckDB or sqlglot does not accept as a plain name.
const RESERVED: &str = "\
    all alter analyse analyze and anti any array as asc asof asymmetric at authorization between binary both by case \
    cast check collate collation column columns concurrently constraint create cross current_catalog current_date \
    current_time current_timestamp current_user default deferrable desc describe distinct do drop else end except \
    false fetch for force foreign freeze from full generated glob grant group having ilike in initially inner insert \
    install intersect into is isnull join lambda lateral leading left like limit localtime localtimestamp map \
    natural not notnull null offset on only or order outer overlaps partitioned_by pivot pivot_longer pivot_wider \
    placing positional primary qualify references regexp returning revoke right rlike rollback select semi \
    session_user show similar some struct summarize symmetric table tablesample then to trailing true try_cast tuple \
    uncache union unique unpack unpivot using values variadic verbose when where window with xor";

/// Returns whether the templates and examples use SQL, in which `person` must mean the person column.
pub(super) fn takes_sql(tables: &AvailableTables) -> bool {
    let mut names = tables.all.iter().flat_map(|described| described.table.columns.keys());
    !names.any(|name| name.eq_ignore_ascii_case("person"))
}

/// Quotes a name if it is a keyword. Names consist of letters, digits and underscores.
pub(super) fn identifier(name: &str) -> String {
    if RESERVED.split(' ').any(|word| word.eq_ignore_ascii_case(name)) {
        return format!("\"{name}\"");
    }
    name.to_owned()
}

/// Returns `table.column`.
pub(super) fn qualified(column: ColumnRef<'_>) -> String {
    format!("{}.{}", identifier(&column.table.name), identifier(column.name))
}
