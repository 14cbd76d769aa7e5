//! `rumormill demo-member`: a node of the demo, in a process of its own.

use std::{
    io::{self, BufRead},
    process::ExitCode,
    thread,
    time::Duration,
};

use rumormill_endpoint::{Inbox, Message};
use rumormill_gossip::{Event, MemberStatus, RumorEvent};
use rumormill_host::{Admission, Node, NodeBuilder, Preset};
use rumormill_identity::SecretKey;
use rumormill_primitives::task::boxed;
use rumormill_transport_api::{Addr, NodeId, Timeouts, with_causes};
use rumormill_transport_faulty::Traffic;
use tokio::{
    sync::{broadcast::error::RecvError, mpsc},
    task::{JoinError, JoinSet},
    time::{Instant, MissedTickBehavior, interval, sleep_until},
};

use super::{
    Error,
    chaos::Chaos,
    faults::{self, Switches},
    folder::{self, admin_socket},
    messages::{ChildCommand, ChildConfig, ChildEvent, ChildEventKind, to_line},
};
use crate::{Result, output};

/// Runs a node, which is controlled by commands on standard input, until that ends.
pub(super) async fn run() -> Result<ExitCode> {
    let mut commands = read_commands();
    let Some(ChildCommand::Start(start)) = commands.recv().await else {
        return Err(Error::NotAlone.into());
    };
    let folder = start.folder.clone();
    let result = run_node(start, &mut commands).await;
    match result {
        Ok(End::Left) => return Ok(ExitCode::SUCCESS),
        // The demo has ended, and cannot remove the files any more.
        Ok(End::InputClosed) | Err(crate::Error::Output { .. }) => folder::remove(&folder),
        Err(_) => (),
    }
    match result {
        Ok(_) => Ok(ExitCode::SUCCESS),
        Err(error @ crate::Error::Output { .. }) => Err(error),
        Err(error) => {
            emit(ChildEventKind::Failed(with_causes(&error)))?;
            Ok(ExitCode::FAILURE)
        }
    }
}

/// Why a node ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    /// Standard input was closed.
    InputClosed,
    /// It got the command to leave.
    Left,
}

async fn run_node(start: ChildConfig, commands: &mut mpsc::Receiver<ChildCommand>) -> Result<End> {
    let (mut child, mut inbox) = ChildNode::start(start).await?;
    let mut events = child.node.gossip().events();
    let mut rumors = child.node.rumors();
    let mut ticks = interval(REQUEST_INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let addrs = child.node.addresses().iter().map(ToString::to_string).collect();
    emit(ChildEventKind::Ready { addrs })?;
    loop {
        tokio::select! {
            command = commands.recv() => match command {
                Some(ChildCommand::Leave) => return child.leave().await,
                Some(command) => child.on_command(command).await?,
                None => return Ok(End::InputClosed),
            },
            event = events.recv() => match event {
                Ok(event) => child.on_event(&event)?,
                Err(RecvError::Lagged(missed)) => {
                    emit(ChildEventKind::Failed(format!("{missed} events were missed")))?;
                }
                Err(RecvError::Closed) => emit(ChildEventKind::Failed("membership has ended".into()))?,
            },
            Some(rumor) = rumors.recv() => child.on_rumor(rumor)?,
            Some(message) = inbox.recv() => child.reply(&message),
            Some(result) = child.tasks.join_next() => {
                let failed = |error: JoinError| ChildEventKind::Failed(error.to_string());
                child.on_task_end(result.unwrap_or_else(failed))?;
            }
            _ = ticks.tick(), if child.request_target.is_some() => child.spawn_request(),
        }
    }
}

struct ChildNode {
    node: Node,
    switches: Switches,
    /// The names and ids of all nodes.
    names: Vec<(String, NodeId)>,
    /// The node to which requests are sent.
    request_target: Option<NodeId>,
    is_draining: bool,
    /// Requests that wait for their replies, and joins.
    tasks: JoinSet<ChildEventKind>,
}

impl ChildNode {
    async fn start(start: ChildConfig) -> Result<(Self, Inbox)> {
        let names = start.nodes.iter().map(|(name, id)| Ok((name.clone(), id.parse()?)));
        let names: Vec<(String, NodeId)> =
            names.collect::<std::result::Result<_, rumormill_transport_api::Error>>()?;
        let key_file = start.folder.join(format!("{}.key", start.name));
        let (registry, switches) =
            faults::registry(start.chaos, SecretKey::load(&key_file)?.node())?;
        let admission = Admission::nodes(names.iter().map(|(_, node)| *node));
        let builder = node_builder(start, admission).identity_file(key_file).registry(registry);
        let (node, inbox) = builder.start_with_inbox().await.map_err(Error::from)?;
        let tasks = JoinSet::new();
        Ok((Self { node, switches, names, request_target: None, is_draining: false, tasks }, inbox))
    }

    async fn on_command(&mut self, command: ChildCommand) -> Result<()> {
        match command {
            ChildCommand::StartRequests { to } => self.request_target = self.node_of(&to),
            ChildCommand::Block(scheme) => self.switches.set(&scheme, Traffic::Blackholed),
            ChildCommand::Count(when) => return self.count(when),
            ChildCommand::StopRequests => {
                self.request_target = None;
                self.is_draining = true;
                return self.report_drained();
            }
            ChildCommand::Join(addrs) => {
                let node = self.node.clone();
                self.tasks.spawn(boxed(join(node, addrs)));
            }
            ChildCommand::Unblock => self.switches.unblock_all(),
            ChildCommand::Broadcast(text) => return self.broadcast(text).await,
            ChildCommand::Leave | ChildCommand::Start(_) => {
                emit(ChildEventKind::Failed("misunderstood".into()))?
            }
        }
        Ok(())
    }

    async fn broadcast(&self, text: String) -> Result<()> {
        // Before the broadcast, so that its time is known.
        let event = ChildEvent::now(ChildEventKind::Joined);
        let kind = match self.node.broadcast(text.clone()).await {
            Ok(id) => ChildEventKind::BroadcastSent { number: id.number, text },
            Err(error) => ChildEventKind::Failed(with_causes(&error)),
        };
        output::line(to_line(&ChildEvent { kind, ..event }))
    }

    fn count(&self, when: String) -> Result<()> {
        let transports = self.node.endpoint().snapshot().transports;
        let bytes = transports.into_iter().map(|it| (it.scheme.into(), it.bytes_in)).collect();
        emit(ChildEventKind::BytesReceived { when, bytes })
    }

    /// Sends another request, unless too many wait for their replies.
    fn spawn_request(&mut self) {
        if let Some(target) =
            self.request_target.filter(|_| self.tasks.len() < MAX_PENDING_REQUESTS)
        {
            let node = self.node.clone();
            self.tasks.spawn(boxed(request(node, target)));
        }
    }

    fn on_task_end(&self, kind: ChildEventKind) -> Result<()> {
        emit(kind)?;
        self.report_drained()
    }

    fn report_drained(&self) -> Result<()> {
        if self.is_draining && self.tasks.is_empty() {
            emit(ChildEventKind::RequestsStopped)
        } else {
            Ok(())
        }
    }

    fn reply(&self, message: &Message) {
        // The requester repeats a request whose reply is lost.
        self.node.reply(message, message.bytes.clone()).unwrap_or_default();
    }

    fn on_event(&self, event: &Event) -> Result<()> {
        let (of, to) = match event {
            Event::Joined(node) | Event::Returned(node) | Event::Cleared(node) => {
                (*node, MemberStatus::Alive)
            }
            Event::Suspected { node, .. } => (*node, MemberStatus::Suspected),
            Event::Failed { node, .. } => (*node, MemberStatus::Failed),
            Event::Left(node) => (*node, MemberStatus::Left),
            Event::IdentityConflict { .. } => {
                return emit(ChildEventKind::Failed("another process has its key".into()));
            }
            _ => return Ok(()),
        };
        emit(ChildEventKind::StatusChanged { node: self.name_of(of), to })
    }

    fn on_rumor(&self, event: RumorEvent) -> Result<()> {
        emit(match event {
            RumorEvent::Rumor(rumor) => ChildEventKind::RumorReceived {
                origin: self.name_of(rumor.origin),
                number: rumor.number,
                text: String::from_utf8_lossy(&rumor.bytes).into_owned(),
            },
            RumorEvent::Gap(gap) => ChildEventKind::Lost(gap.to - gap.from + 1),
            RumorEvent::Missed(count) => ChildEventKind::Lost(count),
        })
    }

    async fn leave(&self) -> Result<End> {
        let kind = match self.node.leave().await.leave {
            Some(report) => {
                ChildEventKind::Left { asked: report.asked, confirmed: report.confirmed }
            }
            None => ChildEventKind::Failed("its membership had ended before".into()),
        };
        emit(kind)?;
        Ok(End::Left)
    }

    fn node_of(&self, name: &str) -> Option<NodeId> {
        self.names.iter().find(|(it, _)| it == name).map(|(_, node)| *node)
    }

    fn name_of(&self, node: NodeId) -> String {
        let name = self.names.iter().find(|(_, it)| *it == node);
        name.map_or_else(|| node.to_string(), |(name, _)| name.clone())
    }
}

fn node_builder(start: ChildConfig, admission: Admission) -> NodeBuilder {
    let ChildConfig { cluster, name, folder, listen, chaos, .. } = start;
    let builder = Node::builder(cluster, admission).name(&name).preset(Preset::Local);
    listen.iter().fold(builder, NodeBuilder::listen).settings(move |settings| {
        settings.admin.socket = Some(admin_socket(&folder, &name));
        settings.reach.directories = Some(vec![folder.clone()]);
        settings.endpoint.timeouts = timeouts(chaos);
        // Both directions are delayed.
        settings.gossip.probe_timeout += 2 * chaos.delay;
    })
}

/// Returns timeouts that are shorter than those of a data centre, so that the demo does not take
/// long: a blocked transport is left after a second.
fn timeouts(chaos: Chaos) -> Timeouts {
    let delay = 4 * chaos.delay;
    Timeouts {
        dial: Duration::from_millis(500) + delay,
        read: Duration::from_secs(1) + delay,
        write: Duration::from_secs(1) + delay,
    }
}

/// Joins the cluster by the first address that has a member. If none has, it tries them all again,
/// since the first datagrams may be lost.
async fn join(node: Node, addrs: Vec<String>) -> ChildEventKind {
    let mut why = "there is no address".to_owned();
    for _ in 0..MAX_JOIN_ATTEMPTS {
        for addr in addrs.iter().filter_map(|addr| addr.parse::<Addr>().ok()) {
            match node.operator().join(&addr).await {
                Ok(_) => return ChildEventKind::Joined,
                Err(error) => why = with_causes(&error),
            }
        }
        sleep_until(Instant::now() + JOIN_RETRY_INTERVAL).await;
    }
    ChildEventKind::Failed(format!("it cannot join: {why}"))
}

/// Sends a request, and repeats it as long as it is uncertain whether it arrived. Compares the
/// reply.
async fn request(node: Node, to: NodeId) -> ChildEventKind {
    let start = Instant::now();
    let request = vec![b'?'; REQUEST_BYTES];
    let mut attempts = 0;
    loop {
        attempts += 1;
        // An endpoint does not repeat a request whose datagram is lost.
        match node.endpoint().request_idempotent(to, request.clone(), REPLY_TIMEOUT).await {
            Ok(reply) if reply == request => {
                return ChildEventKind::Replied {
                    micros: start.elapsed().as_micros() as u64,
                    times: attempts,
                };
            }
            Ok(_) => {
                return ChildEventKind::RequestFailed("the answer is to something else".into());
            }
            Err(error) if error.may_have_run() && attempts < MAX_REQUEST_ATTEMPTS => (),
            Err(error) => return ChildEventKind::RequestFailed(with_causes(&error)),
        }
    }
}

fn emit(kind: ChildEventKind) -> Result<()> {
    output::line(to_line(&ChildEvent::now(kind)))
}

/// Reads the commands on standard input, on a thread of its own.
fn read_commands() -> mpsc::Receiver<ChildCommand> {
    let (sender, receiver) = mpsc::channel(MAX_QUEUED_COMMANDS);
    thread::spawn(move || {
        let lines = io::stdin().lock().lines().map_while(std::result::Result::ok);
        for command in lines.map_while(|line| serde_json::from_str(&line).ok()) {
            // The node has ended.
            if sender.blocking_send(command).is_err() {
                return;
            }
        }
    });
    receiver
}

/// Commands that are queued. The demo waits before it sends more.
const MAX_QUEUED_COMMANDS: usize = 64;
/// The time from one request to the next.
const REQUEST_INTERVAL: Duration = Duration::from_millis(10);
/// Requests that wait for their replies, at most. No more are sent meanwhile.
const MAX_PENDING_REQUESTS: usize = 1024;
/// Bytes of a request, and of its reply.
const REQUEST_BYTES: usize = 200;
/// How often all addresses are tried, and the time in between.
const MAX_JOIN_ATTEMPTS: usize = 20;
const JOIN_RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How often a request is sent, at most, and how long each waits for its reply: longer than a node
/// needs to change the transport.
const MAX_REQUEST_ATTEMPTS: u64 = 10;
const REPLY_TIMEOUT: Duration = Duration::from_millis(2500);
