//! The event loop of `rumormill node`.

use std::{collections::BTreeSet, process::ExitCode};

use rumormill_endpoint::{Inbox, Message};
use rumormill_gossip::{Event, KeyConflict, MemberInfo, MemberStatus, RumorEvent, RumorReceiver};
use rumormill_host::{
    Node,
    config::Loaded,
    node::{NotReady, ShutdownReport, StatusEvents},
};
use rumormill_transport_api::NodeId;
use tokio::sync::broadcast::{
    Receiver,
    error::{RecvError, TryRecvError},
};

use super::{
    Error,
    print_event::{NonBlockingPrinter, PrintedEvent},
};
use crate::{
    Result, output,
    service::{Supervisor, Wake},
};

/// A running node, and what it reacts to: peers, signals, changed files and admin requests.
pub(super) struct NodeLoop {
    pub(super) node: Node,
    pub(super) inbox: Inbox,
    pub(super) events: Receiver<Event>,
    pub(super) statuses: StatusEvents,
    pub(super) rumors: RumorReceiver,
    pub(super) supervisor: Supervisor<Loaded>,
    pub(super) printer: NonBlockingPrinter,
    /// Whether rumors and messages are printed, with their payloads.
    pub(super) prints_messages: bool,
    /// Members that were live at the start. They are printed then, and not once more when they
    /// join.
    pub(super) initial_members: BTreeSet<NodeId>,
    /// Whether members have changed since the last status.
    pub(super) has_changed: bool,
    /// Why the node was not ready at the last status.
    pub(super) not_ready: Option<NotReady>,
}

/// Why a node stops.
enum StopReason {
    /// Another process uses its key.
    Conflict(KeyConflict),
    /// The node has left, for example on an admin request.
    Left,
    /// A signal has come.
    Signal,
}

impl NodeLoop {
    pub(super) async fn run(mut self) -> Result<ExitCode> {
        self.print_start();
        let reason = self.run_until_stopped().await;
        self.supervisor.notifier.stopping();
        if let StopReason::Signal = reason {
            let deadline = self.node.operator().leave_deadline();
            output::note(format_args!(
                "leaving the cluster within {deadline:?}; a second signal ends the node at once"
            ));
        }
        let Self { node, supervisor: Supervisor { mut signals, .. }, printer, .. } = self;
        let report = tokio::select! {
            biased;
            () = signals.next() => None,
            report = node.leave() => Some(report),
        };
        printer.close();
        let report = report.ok_or(Error::CutShort)?;
        print_shutdown_report(&report);
        match reason {
            StopReason::Conflict(KeyConflict { session, addresses, .. }) => {
                Err(Error::KeyInUse { node: node.id(), session, addresses }.into())
            }
            #[cfg(feature = "broker")]
            _ if report.broker.is_some_and(|broker| !broker.left.is_empty()) => {
                Ok(ExitCode::FAILURE)
            }
            _ if node.operator().drain_report().is_some_and(|it| it.unsent_broadcasts > 0) => {
                Ok(ExitCode::FAILURE)
            }
            StopReason::Left | StopReason::Signal => Ok(ExitCode::SUCCESS),
        }
    }

    fn print_start(&mut self) {
        let node = self.node.id();
        let name = &*self.node.name();
        let cluster = self.node.operator().cluster();
        self.printer.print(&PrintedEvent::Started { node, name, cluster });
        for addr in self.node.addresses() {
            self.printer.print(&PrintedEvent::Listening(&addr));
        }
        #[cfg(feature = "broker")]
        for addr in self.node.operator().broker_addresses() {
            let settings = self.node.operator().settings();
            let addr = crate::broker::printed_address::for_clients(
                &addr,
                node,
                &settings.broker,
                &settings.transports,
            )
            .unwrap_or(addr);
            output::note(format_args!("its broker listens on {addr}"));
        }
        let members = self.node.gossip().members();
        for member in members.iter().filter(|member| member.standing.is_live()) {
            self.initial_members.insert(member.node);
            self.print_member_event(&Event::Joined(member.node), &members);
        }
        // Joining may take as long as it takes for others to start, and a boot must not wait for it.
        self.supervisor.notifier.ready();
        self.notify_status();
    }

    async fn run_until_stopped(&mut self) -> StopReason {
        let mut is_ready = false;
        loop {
            tokio::select! {
                wake = self.supervisor.next() => match wake {
                    Wake::LameDuck | Wake::Stop => return StopReason::Signal,
                    Wake::Poll => self.on_poll(),
                    Wake::Reload(request) => {
                        self.supervisor.reload(&self.node, request).await;
                        self.notify_status();
                    }
                },
                // Not by its event, which may have come before this loop began to listen.
                conflict = self.node.operator().key_conflict() => return StopReason::Conflict(conflict),
                () = self.node.operator().left() => return StopReason::Left,
                () = self.node.ready(), if !is_ready => {
                    is_ready = true;
                    self.printer.print(&PrintedEvent::Ready);
                    self.notify_status();
                }
                event = self.events.recv() => {
                    if let Some(reason) = self.on_events(event) {
                        return reason;
                    }
                }
                event = self.statuses.next() => self.printer.print(&PrintedEvent::Status(&event)),
                Some(rumor) = self.rumors.recv() => self.on_rumor(&rumor),
                Some(message) = self.inbox.recv() => self.on_message(&message),
            }
        }
    }

    /// Handles all queued events at once, so that members are looked up once.
    fn on_events(&mut self, first: std::result::Result<Event, RecvError>) -> Option<StopReason> {
        let mut batch = vec![first];
        // Bounded, so that other work gets its turn.
        while batch.len() < MAX_EVENT_BATCH {
            batch.push(match self.events.try_recv() {
                Ok(event) => Ok(event),
                Err(TryRecvError::Lagged(count)) => Err(RecvError::Lagged(count)),
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            });
        }
        // After the events were taken, or a member that joins meanwhile would be printed without a name.
        let events = || batch.iter().flatten();
        // A conflict is about further members.
        let is_named = |member: &&MemberInfo| {
            events().any(|event| match event {
                Event::Suspected { by, .. } | Event::Failed { by, .. } if *by == member.node => {
                    true
                }
                _ => event.member().is_none_or(|node| node == member.node),
            })
        };
        let members: Vec<_> =
            self.node.gossip().read_members(|all| all.iter().filter(is_named).cloned().collect());
        for event in batch {
            match event {
                Ok(event) => self.on_event(&event, &members),
                Err(RecvError::Lagged(count)) => {
                    self.printer.print(&PrintedEvent::Missed { what: "events", count })
                }
                Err(RecvError::Closed) => return Some(StopReason::Left),
            }
        }
        None
    }

    fn on_event(&mut self, event: &Event, members: &[MemberInfo]) {
        self.has_changed = true;
        match event {
            Event::Joined(node) if self.initial_members.remove(node) => (),
            Event::IdentityConflict { .. } => (),
            _ => self.print_member_event(event, members),
        }
    }

    fn print_member_event(&mut self, event: &Event, members: &[MemberInfo]) {
        self.printer.print(&PrintedEvent::Member(event, members, self.statuses.tags(event)));
    }

    fn on_rumor(&mut self, event: &RumorEvent) {
        self.printer.print(&match event {
            RumorEvent::Rumor(_) if !self.prints_messages => return,
            RumorEvent::Rumor(rumor) => PrintedEvent::Rumor(rumor),
            RumorEvent::Gap(gap) => PrintedEvent::Gap(gap),
            RumorEvent::Missed(count) => PrintedEvent::Missed { what: "rumors", count: *count },
        });
    }

    /// Prints a message, and replies to a request with its own bytes.
    fn on_message(&mut self, message: &Message) {
        if self.prints_messages {
            self.printer.print(&PrintedEvent::Message(message));
        }
        self.supervisor.hooks.mirror(message);
        if message.is_request() {
            // The endpoint counts a reply that it drops; the peer may repeat its request.
            self.node.reply(message, message.bytes.clone()).unwrap_or_default();
        }
    }

    fn on_poll(&mut self) {
        self.supervisor.poll(&self.node);
        if self.has_changed || self.not_ready != self.node.operator().why_not_ready() {
            self.notify_status();
        }
    }

    fn notify_status(&mut self) {
        self.has_changed = false;
        self.not_ready = self.node.operator().why_not_ready();
        let notifier = &mut self.supervisor.notifier;
        if self.not_ready == Some(NotReady::Joining) {
            notifier.status("listening, and joining the cluster");
        } else if let Some(reason) = self.not_ready {
            notifier.status(&format!("not ready: {reason}"));
        } else if notifier.is_enabled() {
            let members = self.node.operator().metrics().members;
            let count = |status| {
                members.iter().find(|(of, _)| *of == status).map_or(0, |(_, count)| *count)
            };
            let [alive, suspected, failed] =
                [MemberStatus::Alive, MemberStatus::Suspected, MemberStatus::Failed].map(count);
            let status =
                format!("other members: {alive} alive, {suspected} suspected, {failed} failed");
            notifier.status(&status);
        }
    }
}

fn print_shutdown_report(shutdown: &ShutdownReport) {
    let ShutdownReport { leave, report, .. } = shutdown;
    let confirmed = match leave {
        Some(leave) => format!("confirmed by {} of {} members", leave.confirmed, leave.asked),
        None => "not confirmed, since the node was no member any more".into(),
    };
    let unsent = report.unsent;
    #[cfg(feature = "broker")]
    if let Some(report) = &shutdown.broker {
        crate::service::undelivered::print(report);
    }
    output::note(format_args!("stopped; the leave was {confirmed}; messages not sent: {unsent}"));
}

/// Events that are handled in a row.
const MAX_EVENT_BATCH: usize = 256;
