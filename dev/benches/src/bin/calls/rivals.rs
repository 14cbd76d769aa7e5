//! The rivals of one row, and the rounds in which they take turns.

use futures_util::future::BoxFuture;
use rumormill_benches::{Outcome, rounds::Rounds};

use crate::options::Options;

/// A name, and what measures one round of it.
pub(crate) type Rival<'a, T = f64> =
    (&'static str, Box<dyn Fn() -> BoxFuture<'a, Outcome<T>> + Send + Sync + 'a>);

pub(crate) fn rival<'a, T, F: Future<Output = Outcome<T>> + Send + 'a>(
    name: &'static str,
    round: impl Fn() -> F + Send + Sync + 'a,
) -> Rival<'a, T> {
    (name, Box::new(move || Box::pin(round())))
}

/// Runs the rivals of a row in turns. Returns `None` if the options leave that row out.
pub(crate) async fn measure<T>(
    options: &Options,
    row: &str,
    rivals: &[Rival<'_, T>],
) -> Outcome<Option<Rounds<&'static str, T>>> {
    if !row.contains(&options.row) {
        return Ok(None);
    }
    let mut rounds = Rounds::default();
    for _ in 0..options.rounds {
        for (name, round) in rivals {
            if options.rival.as_ref().is_none_or(|only| only == name) {
                rounds.add(*name, round().await?);
            }
        }
    }
    Ok(Some(rounds))
}
