//! The default codec is not exchanged with a node of 0.12, whose programs would take it for postcard.

use std::time::Duration;

use rumormill::{
    Admission, Call, Codec, Compression, Never, NodeId, Preset, Protocol, protocol::ErrorKind,
};
use rumormill_testkit::Warnings;
use serde::{Deserialize, Serialize};
use tempfile::tempdir;
use tokio::{
    runtime::Builder,
    time::{interval, timeout},
};

use super::{DEADLINE, Outcome, node::Node, programs::Programs};

/// Its handler in 0.12 returns any request. `IS_NAMED` is the upgrade step.
#[derive(Serialize, Deserialize)]
struct Echo<const IS_NAMED: bool>(String);

impl<const IS_NAMED: bool> Call for Echo<IS_NAMED> {
    const NAME: &str = NAME;
    const CODEC: Codec = if IS_NAMED { Codec::Postcard } else { Codec::MarkedMessagePack };
    type Reply = String;
    type Error = Never;
}

/// A call in either direction fails before its handler runs, and a publisher warns. Each names the upgrade step.
pub(crate) fn check(programs: &Programs) -> Outcome {
    let warnings = Warnings::capture();
    let folder = tempdir()?;
    let [released, _current] = Node::pair(programs, folder.path())?;
    let handle = ["handle", "--admin", &released.admin, NAME, "--from", "any", "--", "cat"];
    let _handler = released.own_command(&handle)?;
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let builder = rumormill::Node::builder("mixed", Admission::Open).preset(Preset::Local);
    let echo = Protocol::calls((), async |(), _, Echo::<false>(text)| Ok(text));
    let builder = builder.listen("tcp://127.0.0.1:0").join(&released.addr).serve(echo);
    let node = runtime.block_on(builder.start())?;
    runtime.block_on(call(&node, released.id.parse()?))?;

    let to = node.id().to_string();
    let asking = runtime.spawn_blocking(move || {
        released.ask(&["call", &to, NAME, "a"]).map_err(|error| error.to_string())
    });
    let refusal = runtime.block_on(asking)?.err().ok_or("the handler has run")?;
    assert!(refusal.contains(STEP), "{refusal}");
    assert_eq!(warnings.find(&["refused a request", STEP]).len(), 1);
    assert_eq!(warnings.find(&["cannot decode this topic", STEP]).len(), 1);
    Ok(())
}

async fn call(node: &rumormill::Node, to: NodeId) -> Outcome {
    let mut ticks = interval(Duration::from_millis(50));
    let served = async {
        while node.call(to, Echo::<true>("a".into())).await.as_deref() != Ok("a") {
            ticks.tick().await;
        }
    };
    timeout(DEADLINE, served).await?;
    for compression in [Compression::Off, Compression::Lz4] {
        node.protocols().set_compression(NAME, compression);
        let call = || node.call(to, Echo::<false>("a".repeat(100_000)));
        for result in [call().await, call().metadata("tenant", "acme").await] {
            let error = result.err().ok_or("the handler has run")?;
            assert!(!error.may_have_run() && error.to_string().contains(STEP), "{error}");
            assert_eq!(error.kind(), Some(ErrorKind::UnknownProtocol));
        }
    }
    let topic = node.topic(NAME)?.typed::<u8>();
    topic.publish(&1).await?;
    Ok(topic.publish(&2).await?)
}

const NAME: &str = "echo/1";
const STEP: &str = "name Codec::Postcard";
