//! Starts and joins tasks with one copy of the runtime's code for each type of result.
//!
//! The compiler copies `tokio::spawn` for each future, with 10 to 30 KiB of code. The functions here
//! box the future first. That costs an allocation, so code that runs for each message does not use them.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

/// Erases the type of `task`, for `JoinSet::spawn` and `Handle::spawn`.
pub fn boxed<T>(task: impl Future<Output = T> + Send + 'static) -> BoxFuture<'static, T> {
    Box::pin(task)
}

/// Like `tokio::spawn`.
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(boxed(task))
}

/// Like `tokio::task::spawn_blocking`.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work)
}

/// Runs `task` on the runtime, while this blocking thread waits. Returns `None` if the task panics, or
/// if the runtime shuts down first.
///
/// `Handle::block_on(task)` would panic if the task had a timer at the shutdown.
pub fn spawn_and_wait<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    #[expect(clippy::disallowed_methods, reason = "the handle of a task has no timer")]
    Handle::current().block_on(spawn(task)).ok()
}

/// Like `futures_util::future::join_all`, with one copy of the code that polls the futures.
pub fn join_all<'f, T: Send + 'f>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'f>,
) -> BoxFuture<'f, Vec<T>> {
    let mut erased: Vec<BoxFuture<'f, T>> = Vec::new();
    for future in futures {
        erased.push(Box::pin(future));
    }
    Box::pin(join_erased(erased))
}

async fn join_erased<T: Send>(futures: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    let mut results = Vec::new();
    results.resize_with(futures.len(), || None);
    let mut running: Vec<BoxFuture<'_, ()>> = Vec::new();
    for (future, result) in futures.into_iter().zip(&mut results) {
        running.push(Box::pin(async move { *result = Some(future.await) }));
    }
    futures_util::future::join_all(running).await;
    results.into_iter().map_while(|result| result).collect()
}

/// Blocks until another thread completes `future`. Unlike the blocking functions of tokio, it does not
/// panic inside a task.
pub fn wait_for_other_thread<T>(future: impl Future<Output = T>) -> T {
    struct Unpark(std::thread::Thread);

    impl Wake for Unpark {
        fn wake(self: Arc<Self>) {
            self.0.unpark();
        }
    }

    let waker = Waker::from(Arc::new(Unpark(std::thread::current())));
    // A task that has used up its budget would never see the result.
    let mut future = pin!(tokio::task::unconstrained(future));
    loop {
        match future.as_mut().poll(&mut Context::from_waker(&waker)) {
            Poll::Ready(result) => return result,
            Poll::Pending => std::thread::park(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    #[test]
    fn a_shutdown_ends_the_wait_for_a_task_with_a_timer() {
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let (started, start) = std::sync::mpsc::channel();
        let (finished, result) = std::sync::mpsc::channel();
        let task = async move {
            started.send(()).unwrap();
            tokio::time::sleep(Duration::from_secs(3600)).await;
        };
        runtime.spawn_blocking(move || finished.send(super::spawn_and_wait(task)));
        start.recv().unwrap();
        drop(runtime);
        assert_eq!(result.recv(), Ok(None));
    }

    #[tokio::test(start_paused = true)]
    async fn joined_futures_run_at_the_same_time_and_keep_their_order() {
        let began = tokio::time::Instant::now();
        let sleeps = [3, 1, 2].map(async |seconds| {
            tokio::time::sleep(Duration::from_secs(seconds)).await;
            seconds
        });
        assert_eq!(super::join_all(sleeps).await, [3, 1, 2]);
        assert_eq!(began.elapsed(), Duration::from_secs(3));
    }
}
