//! The settings that came with the query language `people_3`. Older programs reject a description that has them.

use super::{Column, Table};

impl Table {
    /// Returns a notice for the data owner if older programs cannot read this description.
    pub fn version_notice(&self) -> Option<String> {
        Some(format!(
            "The description keeps {}. The clean room and the other parties need a version of cgs that supports \
             these settings to use this table.",
            self.people_3_settings()?
        ))
    }

    /// Returns the warning that applies if this description is published in a contract that cannot run `people_3`.
    pub fn version_warning(&self) -> Option<String> {
        Some(format!(
            "The description keeps {}, but the service or this contract's query engine does not support that yet. \
             An older engine cannot answer queries with this description. Upgrade first, or leave these settings \
             off and add them later in a wider version.",
            self.people_3_settings()?
        ))
    }

    fn people_3_settings(&self) -> Option<&'static str> {
        let has_time = self.columns.values().any(Column::has_time);
        match (has_time, self.columns.values().any(Column::is_open_ended)) {
            (true, true) => Some("times of day and open periods (\"time\" and \"openEnded\")"),
            (true, false) => Some("times of day (\"time\")"),
            (false, true) => Some("open periods (\"openEnded\")"),
            (false, false) => None,
        }
    }
}
