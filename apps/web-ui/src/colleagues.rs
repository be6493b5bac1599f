//! Names of authors. Other members know a company by its name only; its own people also see who of them has written what.

use std::{collections::HashMap, fmt, pin::Pin};

/// Names of people, by the transactions that they have made.
pub type Named = HashMap<String, String>;

/// Knows which person of the company has made a transaction.
pub trait Colleagues: fmt::Debug + Send + Sync {
    /// Returns the names of the people who have made these transactions. Those that nobody knows of are left out.
    fn authors<'a>(&'a self, transactions: &'a [String]) -> Pin<Box<dyn Future<Output = Named> + Send + 'a>>;
}
