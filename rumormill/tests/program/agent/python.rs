//! A service in Python and a typed one in Rust call each other.

use std::process::Command;

use rumormill::{Admission, Call, CallError, Codec, Node, Protocol, protocol::ErrorKind};
use rumormill_testkit::soon;
use serde::{Deserialize, Serialize};

use super::{Agent, has_tool, python_example};
use crate::program::{node::daemon::DaemonCommand, process::DEADLINE};

#[derive(Serialize, Deserialize)]
struct Price {
    item: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum PriceError {
    Unknown { item: String },
}

#[derive(Serialize, Deserialize)]
struct Quote {
    item: String,
    count: Option<u32>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Total {
    cents: u64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum QuoteError {
    EmptyOrder,
    NoPrice(PriceError),
}

impl Call for Price {
    const NAME: &str = "price/1";
    const CODEC: Codec = Codec::Json;
    type Reply = u64;
    type Error = PriceError;
}

impl Call for Quote {
    const NAME: &str = "quote/1";
    const CODEC: Codec = Codec::Json;
    type Reply = Total;
    type Error = QuoteError;
}

async fn join(agent: &Agent) -> Node {
    let prices = Protocol::calls((), async |(), _, Price { item }| {
        if item == "tea" { Ok(250) } else { Err(PriceError::Unknown { item }) }
    });
    let builder = Node::builder("agents", Admission::Open).listen("tcp://127.0.0.1:0");
    let node = builder.join(&*agent.addr).tag("role", "prices").serve(prices).start().await;
    let node = node.expect("a node");
    soon(node.synced()).await;
    node
}

#[tokio::test(flavor = "multi_thread")]
async fn python_and_rust_call_each_other_with_their_errors() {
    if !has_tool("python3", "--version") {
        return;
    }
    let agent = Agent::start("quotes", None, &["--tag", "role=quotes", "--health-ttl", "10s"]);
    let node = join(&agent).await;
    let selector = "role=quotes".parse().unwrap();
    assert_eq!((node.select(&selector).len(), node.select(&selector).ready().len()), (1, 0));
    let mut python = Command::new("python3");
    python.args(["-I", "-S", &python_example("agent.py"), &agent.path("admin.sock")]);
    let python = DaemonCommand::of(python).start();

    let quotes = node.service(selector.clone());
    let quote =
        |item: &str, count| quotes.call(Quote { item: item.into(), count }).timeout(DEADLINE);
    assert_eq!(quote("tea", Some(3)).await, Ok(Total { cents: 750 }));
    assert_eq!(quote("tea", Some(0)).await, Err(CallError::Failed(QuoteError::EmptyOrder)));
    let unknown = QuoteError::NoPrice(PriceError::Unknown { item: "café".into() });
    assert_eq!(quote("café", Some(1)).await, Err(CallError::Failed(unknown)));
    let exception = quote("tea", None).await.unwrap_err();
    assert_eq!(exception.kind(), Some(ErrorKind::InvalidReply));
    assert!(exception.to_string().contains("TypeError"), "{exception}");
    let state = node.state().of(agent.id().parse().unwrap()).unwrap();
    assert_eq!(state.text("quotes/currency"), Some("EUR"));

    python.kill();
    soon(node.state().wait_for(|view| view.select(&selector).ready().is_empty())).await;
    agent.process.wait_for_stderr(|line| line.contains("its service has stopped serving"));
}

#[tokio::test(flavor = "multi_thread")]
async fn scripts_exchange_typed_errors_and_messages_as_json() {
    let agent = Agent::start("script", None, &[]);
    let script = r#"if grep -q tea; then echo '"EmptyOrder"'; else echo no disk >&2; fi; exit 1"#;
    let _handle = agent.handle(&["quote/1", "--from", "any", "--json"], script);
    let node = join(&agent).await;
    let to = agent.id().parse().unwrap();
    let quote =
        |item: &str| node.call(to, Quote { item: item.into(), count: None }).timeout(DEADLINE);
    assert_eq!(quote("tea").await, Err(CallError::Failed(QuoteError::EmptyOrder)));
    let error = quote("milk").await.unwrap_err().to_string();
    assert!(error.ends_with("exit status: 1: no disk"), "{error}");

    let mut totals = node.topic("totals").unwrap().typed::<Total>().codec(Codec::Json).subscribe();
    agent.wait_for_ready(2);
    agent.run(&["broadcast", "--topic", "totals", r#"{"cents": 7}"#]);
    let event = soon(totals.recv()).await;
    assert!(matches!(&event, Some(rumormill::TopicEvent::Message(it)) if it.value.cents == 7));
}
