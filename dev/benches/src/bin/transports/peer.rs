//! The peer process: this program started a second time, which serves one run and prints its
//! measurement.

use std::{fmt::Display, path::Path};

use rumormill_benches::{Outcome, report::print_line};

use crate::{
    case::{Case, Rival},
    rivals,
};

/// Runs the peer process.
pub(crate) async fn run(args: &[String]) -> Outcome {
    let [case, rival, dir] = args else { return Err("the peer takes three arguments".into()) };
    let case = Case::named(case).ok_or("the peer knows no such case")?;
    let rival = Rival::named(rival).ok_or("the peer knows no such rival")?;
    // If the address cannot be printed, neither can the measurement.
    let ready = |addr: &dyn Display| _ = print_line(addr);
    print_line(&rivals::serve(case, rival, Path::new(dir), ready).await?)
}
