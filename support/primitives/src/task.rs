//! Tasks of one type, which compile quickly.
//!
//! tokio compiles about a hundred functions for each type of future that is spawned. Boxed futures with the
//! same output share them.
//!
//! An `async fn` is compiled in each crate that polls it, together with all that it awaits or spawns. A plain
//! function that returns a [`Boxed`] future is compiled once, with the optimisation of its own crate.

use std::pin::Pin;

/// A future whose type depends only on its output.
pub type Boxed<T> = BoxFuture<'static, T>;

/// Like [`Boxed`], for a future that borrows.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Erases the type of a future.
pub fn boxed<T>(task: impl Future<Output = T> + Send + 'static) -> Boxed<T> {
    Box::pin(task)
}
