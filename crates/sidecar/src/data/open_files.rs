//! Caches open files that a workload reads in ranges, so that each needs only one key release.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use super::OpenedFile;
use crate::Result;

/// How long a file stays open after its last use.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// Maximum number of open files. At the limit, the least recently used file is evicted.
const MAX_FILES: usize = 256;

/// The open files, keyed by the name under which the workload requested them.
#[derive(Debug, Default)]
pub(crate) struct OpenFileCache(Mutex<HashMap<String, OpenFileEntry>>);

#[derive(Debug)]
struct OpenFileEntry {
    /// The file, once opened. The inner value is `None` if the file is not seekable.
    opened: Arc<OnceCell<Option<OpenedFile>>>,
    used: Instant,
}

impl OpenFileCache {
    /// Returns the cached file, or opens it once on behalf of all concurrent callers. Returns `None` if the file is not
    /// seekable.
    pub(crate) async fn get(
        &self,
        id: &str,
        open: impl AsyncFnOnce() -> Result<Option<OpenedFile>>,
    ) -> Result<Option<OpenedFile>> {
        let opened = self.slot_for(id);
        opened.get_or_try_init(|| open()).await.cloned()
    }

    /// Removes a file from the cache.
    pub(crate) fn close(&self, id: &str) {
        self.0.lock().remove(id);
    }

    fn slot_for(&self, id: &str) -> Arc<OnceCell<Option<OpenedFile>>> {
        let now = Instant::now();
        let mut files = self.0.lock();
        files.retain(|_, file| now.duration_since(file.used) < IDLE_TIMEOUT);
        if files.len() >= MAX_FILES && !files.contains_key(id) {
            let oldest = files.iter().min_by_key(|(_, file)| file.used).map(|(id, _)| id.clone());
            oldest.and_then(|oldest| files.remove(&oldest));
        }
        let file = files.entry(id.to_owned()).or_insert_with(|| OpenFileEntry { opened: Arc::default(), used: now });
        file.used = now;
        file.opened.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn least_recently_used_file_is_evicted() {
        let files = OpenFileCache::default();
        let first = files.slot_for("0");
        for number in 1..MAX_FILES {
            files.slot_for(&number.to_string());
        }
        assert!(Arc::ptr_eq(&first, &files.slot_for("0")));
        files.slot_for("another");
        assert_eq!(files.0.lock().len(), MAX_FILES);
        assert!(Arc::ptr_eq(&first, &files.slot_for("0")) && !files.0.lock().contains_key("1"));
        files.close("0");
        assert!(!Arc::ptr_eq(&first, &files.slot_for("0")));
    }
}
