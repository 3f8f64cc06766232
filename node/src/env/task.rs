//! Starts tokio's tasks with their types erased. tokio's code for a task is otherwise compiled twice for each call, which makes
//! half a megabyte in this crate.

use std::any::Any;
use std::pin::Pin;
use tokio::task::JoinHandle;

/// Runs a future on this thread's event loop.
pub(crate) fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    let future: Pin<Box<dyn Future<Output = T>>> = Box::pin(future);
    tokio::task::spawn_local(future)
}

/// Runs `work` on a thread that may block, and waits for its result.
pub(super) async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(move || Box::new(work()));
    let result = tokio::task::spawn_blocking(work).await.expect("work that blocks does not panic");
    *result.downcast().expect("it is the result of `work`")
}
