//! Starts tasks with one copy of the runtime's code for each type of result.

use futures_util::future::BoxFuture;
use tokio::task::JoinHandle;

/// Erases the type of `task`, for `JoinSet::spawn` and `Handle::spawn`.
pub(crate) fn boxed<T>(task: impl Future<Output = T> + Send + 'static) -> BoxFuture<'static, T> {
    Box::pin(task)
}

/// Like `tokio::spawn`.
pub(crate) fn spawn<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(boxed(task))
}

/// Like `tokio::task::spawn_blocking`.
pub(crate) fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> JoinHandle<T> {
    let work: Box<dyn FnOnce() -> T + Send> = Box::new(work);
    tokio::task::spawn_blocking(work)
}
