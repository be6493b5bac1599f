//! Parallel map over all CPUs.

use std::thread;

/// Maximum number of threads. Beyond this, the thread that processes the results in order becomes the bottleneck.
const MAX_THREADS: usize = 16;

/// Applies `each` to all items in parallel and returns the results in order. Uses up to one thread per CPU, and gives
/// each thread except the last at least `min_share` items.
///
/// # Panics
/// Panics if `each` panics.
pub fn in_parallel<'i, T: Sync, R: Send>(items: &'i [T], min_share: usize, each: impl Fn(&'i T) -> R + Sync) -> Vec<R> {
    let threads = thread::available_parallelism().map_or(1, usize::from).min(MAX_THREADS);
    let mut shares = items.chunks(items.len().div_ceil(threads).max(min_share).max(1));
    let first = shares.next().unwrap_or_default();
    thread::scope(|scope| {
        let each = &each;
        let others: Vec<_> =
            shares.map(|share| scope.spawn(move || share.iter().map(each).collect::<Vec<R>>())).collect();
        let mut results: Vec<R> = first.iter().map(each).collect();
        for other in others {
            match other.join() {
                Ok(more) => results.extend(more),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        results
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_preserve_input_order() {
        for count in [0usize, 1, 3, 4, 5, 100, 1001] {
            for min_share in [0, 1, 4, 200] {
                let items: Vec<usize> = (0..count).collect();
                let doubled = in_parallel(&items, min_share, |item| item * 2);
                assert_eq!(doubled, items.iter().map(|item| item * 2).collect::<Vec<_>>());
            }
        }
    }
}
