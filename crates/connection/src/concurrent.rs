//! Utilities for running requests concurrently.

use std::{future::poll_fn, pin::Pin, task::Poll};

/// Maximum number of requests in flight at once.
const MAX_CONCURRENT: usize = 8;

/// A future and, once it has completed, its output.
struct Job<F: Future> {
    future: Pin<Box<F>>,
    output: Option<F::Output>,
}

/// Runs futures in concurrent batches of limited size and returns their outputs in the original order.
pub async fn join_all<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut futures = futures.into_iter();
    let mut done = Vec::new();
    loop {
        let batch = futures.by_ref().take(MAX_CONCURRENT);
        let mut batch: Vec<Job<F>> = batch.map(|future| Job { future: Box::pin(future), output: None }).collect();
        if batch.is_empty() {
            return done;
        }
        poll_fn(|context| {
            for job in batch.iter_mut().filter(|job| job.output.is_none()) {
                if let Poll::Ready(output) = job.future.as_mut().poll(context) {
                    job.output = Some(output);
                }
            }
            if batch.iter().all(|job| job.output.is_some()) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        done.extend(batch.into_iter().filter_map(|job| job.output));
    }
}

/// Runs futures concurrently. Returns the first successful value or, if all of them fail, the errors in the original
/// order.
pub async fn first_success<T, E>(futures: Vec<impl Future<Output = Result<T, E>>>) -> Result<T, Vec<E>> {
    let mut jobs: Vec<_> = futures.into_iter().map(|future| Job { future: Box::pin(future), output: None }).collect();
    let found = poll_fn(|context| {
        for job in jobs.iter_mut().filter(|job| job.output.is_none()) {
            match job.future.as_mut().poll(context) {
                Poll::Ready(Ok(value)) => return Poll::Ready(Some(value)),
                Poll::Ready(failed) => job.output = Some(failed),
                Poll::Pending => {}
            }
        }
        if jobs.iter().all(|job| job.output.is_some()) { Poll::Ready(None) } else { Poll::Pending }
    })
    .await;
    let errors = || jobs.into_iter().filter_map(|job| job.output?.err()).collect();
    found.ok_or_else(errors)
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, time::Duration};

    use super::*;

    #[tokio::test]
    async fn join_all_runs_futures_concurrently_up_to_limit() {
        let running = Cell::new(0);
        let most = Cell::new(0);
        let work = |number: u64| {
            let running = &running;
            let most = &most;
            async move {
                running.set(running.get() + 1);
                most.set(running.get().max(most.get()));
                tokio::time::sleep(Duration::from_millis(20 - number)).await;
                running.set(running.get() - 1);
                number
            }
        };
        assert_eq!(join_all((0..20).map(work).collect()).await, (0..20).collect::<Vec<_>>());
        assert_eq!(most.get(), MAX_CONCURRENT);
    }

    #[tokio::test]
    async fn first_success_does_not_wait_for_other_futures() {
        let after = |milliseconds, outcome: Result<u8, u8>| async move {
            tokio::time::sleep(Duration::from_millis(milliseconds)).await;
            outcome
        };
        let silent = 3_600_000;
        let found = first_success(vec![after(silent, Ok(1)), after(1, Err(2)), after(20, Ok(3))]).await;
        assert_eq!(found, Ok(3));
        let failed = first_success(vec![after(10, Err(1)), after(1, Err(2))]).await;
        assert_eq!(failed, Err(vec![1, 2]));
    }
}
