//! The test kit: checks a source against the contract.

use std::{future::poll_fn, pin::pin, task::Poll, thread, time::Duration};

use rumormill_transport_api::NodeId;
use tokio::time::timeout;

use crate::{Announcement, AnySource, Context};

/// Checks the linked source that `text` names, which has to find the addresses `expected` now, and no
/// others. Call it inside a tokio runtime, after the test has set up what the source asks.
///
/// It checks that the source is built outside of a runtime, answers repeatedly, and returns addresses
/// without options, which a node would refuse. It then checks that the source works after its futures
/// were dropped, does not report changes without end, and announces a node.
///
/// ```no_run
/// # async fn test() {
/// rumormill_discovery::testing::check("range://10.0.0.1", &["tcp://10.0.0.1:7946"]).await;
/// # }
/// ```
///
/// # Panics
/// If the source breaks a rule. The message names the rule.
pub async fn check(text: &str, expected: &[&str]) {
    let source = build_without_runtime(text);
    drop_after_first_poll(source.candidates()).await;
    drop_after_first_poll(source.changed()).await;
    for _ in 0..2 {
        check_candidates(&source, expected).await;
    }
    let mut changes = 0;
    while timeout(QUIET, source.changed()).await.is_ok() {
        changes += 1;
        assert!(changes < MAX_CHANGES, "`changed` must return only once for each change");
    }
    let node = Announcement::new(NodeId([1; 32]), Vec::new());
    let announced = source.announce(&node).await;
    assert_eq!(announced, Ok(()), "`announce` must accept a node that only dials");
    check_candidates(&source, expected).await;
}

fn build_without_runtime(text: &str) -> AnySource {
    let mut context = Context::new(text).unwrap_or_else(|error| panic!("'{text}' {error}"));
    context.cluster = Some("test-kit".into());
    let built = thread::spawn(move || context.build()).join();
    let built = built.unwrap_or_else(|_| panic!("`build` must work outside of a runtime"));
    built.unwrap_or_else(|error| panic!("'{text}' cannot be built: {error}"))
}

async fn drop_after_first_poll(future: impl Future) {
    let mut future = pin!(future);
    poll_fn(|context| Poll::Ready(future.as_mut().poll(context).is_ready())).await;
}

async fn check_candidates(source: &AnySource, expected: &[&str]) {
    let found = source.candidates().await.unwrap_or_else(|error| {
        panic!("`candidates` must answer, even after a future was dropped: {error}")
    });
    for candidate in &found {
        assert!(candidate.addr.options().is_empty(), "{candidate} must have no options");
    }
    let mut found: Vec<_> = found.iter().map(|candidate| candidate.addr.to_string()).collect();
    let mut expected = expected.to_vec();
    found.sort_unstable();
    expected.sort_unstable();
    assert_eq!(found, expected, "`candidates` must return all addresses at each call");
}

/// How long a source reports no change before it counts as quiet.
const QUIET: Duration = Duration::from_millis(100);
const MAX_CHANGES: usize = 20;

#[cfg(test)]
mod tests {
    use std::{
        future::pending,
        sync::atomic::{AtomicBool, Ordering::Relaxed},
    };

    use super::*;
    use crate::{Candidate, Error, Factory, Source};

    /// A source with the defect that its rest names.
    struct Planted {
        defect: String,
        is_busy: AtomicBool,
    }

    impl Source for Planted {
        async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
            if self.is_busy.swap(true, Relaxed) && self.defect == "cancel" {
                return pending().await;
            }
            tokio::task::yield_now().await;
            self.is_busy.store(false, Relaxed);
            let addr = if self.defect == "options" { "mem://a?b=c" } else { "mem://a" };
            Ok(vec![Candidate::new(addr.parse()?)])
        }

        async fn changed(&self) {
            if self.defect != "changes" {
                pending().await
            }
        }
    }

    inventory::submit! {
        Factory::new("planted", "tests", |context| {
            if context.rest() == "task" {
                tokio::spawn(async {});
            }
            Ok(AnySource::new(Planted { defect: context.rest().into(), is_busy: false.into() }))
        })
    }

    #[tokio::test(start_paused = true)]
    async fn each_planted_defect_is_found() {
        check("planted://", &["mem://a"]).await;
        for (text, rule) in [
            ("planted://cancel", "even after a future was dropped"),
            ("planted://changes", "only once for each change"),
            ("planted://options", "must have no options"),
            ("planted://task", "outside of a runtime"),
            ("planted://?timeot=1s", "did you mean 'timeout'?"),
        ] {
            let panic = tokio::spawn(check(text, &["mem://a"])).await.unwrap_err().into_panic();
            let literal = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
            let message = literal.or_else(|| panic.downcast_ref::<String>().cloned()).unwrap();
            assert!(message.contains(rule), "{text}: {message}");
        }
    }
}
