//! A released node serves requests with the default codec.

use std::time::Duration;

use rumormill::{Admission, Call, Compression, Never, NodeId, Preset};
use serde::{Deserialize, Serialize};
use tempfile::tempdir;
use tokio::{
    runtime::Builder,
    time::{interval, timeout},
};

use super::{DEADLINE, Outcome, node::Node, programs::Programs};

/// Its handler in the released program returns any request.
#[derive(Serialize, Deserialize)]
struct Echo(String);

impl Call for Echo {
    const NAME: &str = "echo/1";
    type Reply = String;
    type Error = Never;
}

/// Calls have their replies, with and without compression and metadata.
pub(crate) fn check(programs: &Programs) -> Outcome {
    let folder = tempdir()?;
    let [released, _current] = Node::pair(programs, folder.path())?;
    let handle = ["handle", "--admin", &released.admin, Echo::NAME, "--from", "any", "--", "cat"];
    let _handler = released.own_command(&handle)?;
    Builder::new_current_thread().enable_all().build()?.block_on(async {
        let builder = rumormill::Node::builder("mixed", Admission::Open).preset(Preset::Local);
        let node = builder.listen("tcp://127.0.0.1:0").join(&released.addr).start().await?;
        call(&node, released.id.parse()?).await
    })
}

async fn call(node: &rumormill::Node, to: NodeId) -> Outcome {
    let mut ticks = interval(Duration::from_millis(50));
    let served = async {
        while node.call(to, Echo("a".into())).await.as_deref() != Ok("a") {
            ticks.tick().await;
        }
    };
    timeout(DEADLINE, served).await?;
    let text = "a".repeat(100_000);
    for compression in [Compression::Off, Compression::Lz4] {
        node.protocols().set_compression(Echo::NAME, compression);
        let call = || node.call(to, Echo(text.clone()));
        for reply in [call().await?, call().metadata("tenant", "acme").await?] {
            assert!(reply == text, "the reply is another one");
        }
    }
    Ok(())
}
