//! Three nodes find each other, and talk.

use rumormill::{
    Addr, Node,
    admin::{Client, Place},
    config::{Admission, Config, Loaded, Preset},
    endpoint::Inbox,
    gossip::{Heard, MemberInfo, Rumors, Standing},
    identity::SecretKey,
    node::Farewell,
};
use tempfile::tempdir;
use tokio::time::timeout;

use crate::programs::{DEADLINE, Outcome};

#[tokio::test]
async fn three_nodes_send_request_and_broadcast() -> Outcome {
    let (alice, _for_alice) = start("alice", Vec::new()).await?;
    let (bob, mut for_bob) = start("bob", alice.addresses()).await?;
    let (carol, _for_carol) = start("carol", bob.addresses()).await?;
    for node in [&alice, &bob, &carol] {
        let is_complete = |members: &Vec<MemberInfo>| {
            members.iter().filter(|member| member.standing.is_here()).count() == 2
        };
        timeout(DEADLINE, node.wait_for(is_complete)).await?;
    }

    alice.send(bob.id(), "hello")?;
    let message = timeout(DEADLINE, for_bob.recv()).await?.ok_or("closed")?;
    assert_eq!((message.from, &*message.bytes), (alice.id(), &b"hello"[..]));

    let replying = async {
        let request = for_bob.recv().await.ok_or("closed")?;
        bob.reply(&request, bob.name().to_string())?;
        Outcome::Ok(())
    };
    let (reply, replied) = tokio::join!(carol.request(bob.id(), "who?", DEADLINE), replying);
    assert_eq!(reply?, "bob");
    replied?;

    let mut rumors: Rumors = bob.rumors();
    let id = alice.broadcast("to all").await?;
    match timeout(DEADLINE, rumors.recv()).await? {
        Some(Heard::Rumor(rumor)) => assert_eq!((rumor.id(), &*rumor.bytes), (id, &b"to all"[..])),
        other => return Err(format!("{other:?} instead of a rumor").into()),
    }

    let report: Farewell = timeout(DEADLINE, carol.leave()).await?;
    assert!(report.leave.is_some_and(|leave| leave.is_success()));
    let has_left = |members: &Vec<MemberInfo>| {
        members.iter().any(|it| it.node == carol.id() && it.standing == Standing::Left)
    };
    timeout(DEADLINE, alice.wait_for(has_left)).await?;
    Ok(())
}

#[tokio::test]
async fn a_node_takes_over_another_configuration() -> Outcome {
    let directory = tempdir()?;
    let [identity, socket] = ["key", "admin.sock"].map(|name| directory.path().join(name));
    SecretKey::generate().save(&identity)?;
    let mut config = config("alice", Vec::new())?;
    config.node.identity = Some(identity);
    config.admin.socket = Some(socket.clone());
    let (node, _inbox) = Node::start(config).await?;
    let asked = Client::new(Place::Socket(socket)).get_json("/node").await?;
    assert_eq!(asked["node"], node.id().to_string());

    let mut wanted = node.config();
    wanted.node.name = "alicia".into();
    let loaded = Loaded::of(wanted, &rumormill::registry()?)?;
    for changed in [node.rehearse(&loaded)?, node.reload(&loaded).await?] {
        assert_eq!(changed.iter().map(|it| &*it.key).collect::<Vec<_>>(), ["node.name"]);
    }
    assert_eq!(&*node.name(), "alicia");
    Ok(())
}

async fn start(name: &str, join: Vec<Addr>) -> Outcome<(Node, Inbox)> {
    Ok(Node::start(config(name, join)?).await?)
}

fn config(name: &str, join: Vec<Addr>) -> Outcome<Config> {
    let mut config = Config::preset("compat", Admission::Open, Preset::Local);
    config.node.name = name.into();
    config.listen = vec!["tcp://127.0.0.1:0".parse()?, "udp://127.0.0.1:0".parse()?];
    config.join = join;
    Ok(config)
}
