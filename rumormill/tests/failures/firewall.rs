//! The firewall of a simulated host: a proxy at the port that its node advertises.

use std::future::pending;

use rumormill::{
    Addr, Listener, Reader, Writer,
    testing::Cluster,
    transport::{AnyConn, AnyReader, AnyWriter, Context, Target, Transport},
};
use tokio::{sync::watch, task::JoinSet};

use super::{MS, pass};

/// What a firewall does with dials and conns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rule {
    Accept,
    /// It refuses dials, and resets a conn for its dialer when that sends data or acks some.
    Reject,
    /// A conn carries nothing more after a message that is longer than a packet.
    DropLong,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    In,
    Out,
}

pub(super) struct Firewall {
    addr: Addr,
    rule: watch::Sender<Rule>,
    _task: JoinSet<()>,
}

impl Firewall {
    pub(super) fn start(cluster: &Cluster, host: &str) -> Self {
        let mut context = Context::default();
        context.extensions.insert(cluster.network().clone());
        context.options.insert("host", host);
        let registry = rumormill::registry().unwrap();
        registry.configure("mem", context).unwrap();
        let transport = registry.transport("mem").unwrap();
        let addr: Addr = format!("mem://{host}:2").parse().unwrap();
        let node = Target::new(format!("mem://{host}:1").parse().unwrap());
        let (sender, mut rule) = watch::channel(Rule::Accept);
        let port = addr.clone();
        let mut task = JoinSet::new();
        task.spawn(async move {
            let mut conns = JoinSet::new();
            while rule.wait_for(|rule| *rule != Rule::Reject).await.is_ok() {
                let mut listener = transport.listen(&port).await.unwrap();
                let current = rule.clone();
                let serve = async {
                    while let Ok(outer) = listener.accept().await {
                        if let Ok(inner) = transport.dial(&node).await {
                            conns.spawn(forward(outer, inner, current.clone()));
                        }
                    }
                };
                tokio::select! {
                    biased;
                    _ = rule.wait_for(|rule| *rule == Rule::Reject) => (),
                    () = serve => (),
                }
            }
        });
        Self { addr, rule: sender, _task: task }
    }

    pub(super) fn addr(&self) -> &Addr {
        &self.addr
    }

    pub(super) fn set(&self, rule: Rule) {
        self.rule.send_replace(rule);
    }
}

async fn forward(mut outer: AnyConn, mut inner: AnyConn, rule: watch::Receiver<Rule>) {
    let is_reset = tokio::select! {
        biased;
        is_reset = copy(&mut outer.reader, &mut inner.writer, Direction::In, &rule) => is_reset,
        is_reset = copy(&mut inner.reader, &mut outer.writer, Direction::Out, &rule) => is_reset,
    };
    drop(outer);
    if is_reset {
        // The node behind the firewall notices that only when it sends.
        drop(inner.reader.recv(&mut Vec::new()).await);
    }
}

/// Returns whether the firewall has ended the conn.
async fn copy(
    from: &mut AnyReader,
    into: &mut AnyWriter,
    direction: Direction,
    rule: &watch::Receiver<Rule>,
) -> bool {
    let mut messages = Vec::new();
    while from.recv(&mut messages).await.is_ok() {
        let rule = *rule.borrow();
        if rule == Rule::DropLong && messages.iter().any(|it| it.len() > MTU) {
            pending::<()>().await;
        }
        let passes = rule != Rule::Reject || direction == Direction::Out;
        if passes && into.send(&mut messages.drain(..).collect()).await.is_err() {
            break;
        }
        if rule == Rule::Reject {
            pass(2 * MS).await;
            return true;
        }
    }
    false
}

const MTU: usize = 1400;
