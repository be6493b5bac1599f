//! Limits how many requests are in flight at once.

use futures_util::future::try_join_all;

/// Maximum number of documents that are fetched concurrently.
pub(crate) const MAX_CONCURRENT_FETCHES: usize = 16;

/// Runs requests in concurrent batches, and returns their results in order.
pub(crate) async fn fetch_all<T>(requests: Vec<impl Future<Output = client::Result<T>>>) -> client::Result<Vec<T>> {
    let mut requests = requests.into_iter();
    let mut fetched = Vec::new();
    while !requests.as_slice().is_empty() {
        let batch: Vec<_> = requests.by_ref().take(MAX_CONCURRENT_FETCHES).collect();
        fetched.extend(try_join_all(batch).await?);
    }
    Ok(fetched)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn results_of_several_batches_keep_their_order() {
        let numbers: Vec<usize> = (0..=2 * MAX_CONCURRENT_FETCHES).collect();
        let requests: Vec<_> = numbers.iter().map(|number| std::future::ready(Ok(*number))).collect();
        assert_eq!(fetch_all(requests).now_or_never().unwrap().unwrap(), numbers);
    }
}
