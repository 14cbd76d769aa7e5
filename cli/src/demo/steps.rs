//! The steps of the demo, in order.

use std::time::Duration;

use rumormill_gossip::MemberStatus;

use super::{
    checks::{
        AFTER, BEFORE, BLOCKED, BROADCASTS_DELIVERED, FAILURE_DETECTED, FIRST, FULL_VIEW, LATER,
        LEAVE_DETECTED, NODE_RETURNED, REQUESTS_REPLIED, TRAFFIC_REROUTED, since,
    },
    event::{ByteCounts, DemoEvent},
    messages::{ChildCommand, now},
    plan::{REQUESTER, SEED_NODE, VICTIM},
    runner::DemoRunner,
    state::{DemoState, ProcessState},
};
use crate::Result;

impl DemoRunner {
    /// Runs the steps in order, as long as all checks pass. A check that did not run counts as
    /// failed.
    pub(super) async fn run_steps(&mut self) -> Result<()> {
        let _is_complete = self.start_and_join().await?
            && self.broadcast().await?
            && self.crash().await?
            && self.restart().await?
            && self.block().await?
            && self.leave().await?;
        self.add_not_run(&[FULL_VIEW, BROADCASTS_DELIVERED, FAILURE_DETECTED, NODE_RETURNED])?;
        if self.can_move() {
            self.add_not_run(&[TRAFFIC_REROUTED, REQUESTS_REPLIED])?;
        }
        self.add_not_run(&[LEAVE_DETECTED])?;
        self.add_result(self.state.check_false_failures())
    }

    /// Starts all nodes, and has them join.
    async fn start_and_join(&mut self) -> Result<bool> {
        let nodes = self.state.nodes.len();
        let seed = self.name(SEED_NODE);
        self.print_step(
            "START",
            format!("each node has its own key; {seed} has all transports, others one"),
        )?;
        (0..nodes).try_for_each(|at| self.start(at))?;
        let is_up =
            |state: &DemoState| state.nodes.iter().all(|node| node.process == ProcessState::Up);
        self.wait_until(SHORT_TIMEOUT, &is_up).await?;
        self.open_page().await?;
        let join = ChildCommand::Join(self.state.nodes[SEED_NODE].addrs.clone());
        (1..nodes).for_each(|at| self.send(at, &join));
        self.wait_until(SHORT_TIMEOUT, &|state| {
            has_full_view(state) && state.nodes[1..].iter().all(|it| it.has_joined)
        })
        .await?;
        self.add_result(self.state.check_full_view(self.began))?;
        self.pause()
    }

    /// Has all nodes broadcast rumors, in turn.
    async fn broadcast(&mut self) -> Result<bool> {
        let nodes = self.state.nodes.len();
        let rounds = self.plan.rounds();
        let wanted = nodes * rounds;
        self.print_step("SEND", format!("{wanted} rumors, each signed by its sender"))?;
        let pace = self.plan.broadcast_time.div_f64(wanted as f64);
        for (round, by) in (0..rounds).flat_map(|round| (0..nodes).map(move |by| (round, by))) {
            let text = format!("rumor {1} of {0}", self.name(by), round + 1);
            self.send(by, &ChildCommand::Broadcast(text));
            if !self.watch(pace).await? {
                break;
            }
        }
        let all = wanted * (nodes - 1);
        self.wait_until(SHORT_TIMEOUT, &|state| {
            state.sent.len() == wanted && state.received.len() == all
        })
        .await?;
        self.add_result(self.state.check_broadcasts(wanted))?;
        self.pause()
    }

    /// Kills a node, and waits until all others have noticed.
    async fn crash(&mut self) -> Result<bool> {
        let victim = self.name(VICTIM);
        let pid = self.state.nodes[VICTIM].pid;
        self.print_step("KILL", format!("{victim} crashes: kill -9 {pid}"))?;
        let killed = self.kill(VICTIM);
        let is_detected = |state: &DemoState| {
            let all =
                state.others(VICTIM).all(|by| state.has_status(by, VICTIM, MemberStatus::Failed));
            all && state.nodes[VICTIM].process == ProcessState::Dead
        };
        self.wait_until(LONG_TIMEOUT, &is_detected).await?;
        self.add_result(self.state.check_failure_detected(killed))?;
        self.pause()
    }

    /// Starts the killed node again, with its key.
    async fn restart(&mut self) -> Result<bool> {
        let victim = self.name(VICTIM);
        self.print_step("REJOIN", format!("{victim} starts again with its key"))?;
        let restarted = now();
        self.start(VICTIM)?;
        self.wait_until(SHORT_TIMEOUT, &|state| state.nodes[VICTIM].process == ProcessState::Up)
            .await?;
        self.send(VICTIM, &ChildCommand::Join(self.state.nodes[SEED_NODE].addrs.clone()));
        self.wait_until(SHORT_TIMEOUT, &has_full_view).await?;
        self.add_result(self.state.check_returned(restarted))?;
        self.pause()
    }

    /// Blocks the transport that has most of the traffic, which then has to take another one.
    async fn block(&mut self) -> Result<bool> {
        let seed = self.name(SEED_NODE);
        let requester = self.name(REQUESTER);
        if !self.can_move() {
            self.print_step("BLOCK", "skipped: rerouting needs a second transport".into())?;
            return self.pause();
        }
        self.print_step(
            "BLOCK",
            format!("{requester} sends requests to {seed}, whose busiest transport is blocked"),
        )?;
        self.send(REQUESTER, &ChildCommand::StartRequests { to: seed.into() });
        self.count_after(1, FIRST).await?;
        self.count_after(REPLIES, BEFORE).await?;
        let busiest =
            self.state.bytes_between(FIRST, BEFORE).into_iter().max_by_key(|(_, bytes)| *bytes);
        let Some((busiest, _)) = busiest else { return self.pause() };
        self.note(format!("{busiest} of {seed} drops everything from now on, without an error"))?;
        self.send(SEED_NODE, &ChildCommand::Block(busiest.clone()));
        self.state.nodes[SEED_NODE].blocked = Some(busiest.clone());
        // A packet that has passed just before the block may not be counted yet.
        self.count_after(1, BLOCKED).await?;
        self.count_after(REPLIES, AFTER).await?;

        self.show_bytes(&busiest)?;
        self.add_result(self.state.check_rerouted(&busiest))?;
        self.unblock(&busiest).await?;
        self.send(REQUESTER, &ChildCommand::StopRequests);
        self.wait_until(LONG_TIMEOUT, &|state| state.requests.is_over).await?;
        self.add_result(self.state.check_replies())?;
        self.pause()
    }

    /// Unblocks the transport. There is no check here: whether the traffic returns depends on how
    /// good the other transports are.
    async fn unblock(&mut self, blocked: &str) -> Result<()> {
        let start = now();
        self.send(SEED_NODE, &ChildCommand::Unblock);
        self.state.nodes[SEED_NODE].blocked = None;
        let mut busiest = String::new();
        for _ in 0..MAX_COUNTS {
            if !self.count_after(REPLIES / 4, LATER).await? {
                return Ok(());
            }
            let received = self.state.bytes_between(AFTER, LATER).into_iter();
            busiest =
                received.max_by_key(|(_, bytes)| *bytes).map_or(busiest, |(scheme, _)| scheme);
            if busiest == blocked {
                let elapsed = since(now(), start);
                return self.note(format!(
                    "{blocked} works again, and has most of the traffic after {elapsed}"
                ));
            }
            let counts = &mut self.state.nodes[SEED_NODE].bytes_received;
            let later = counts.remove(LATER).unwrap_or_default();
            counts.insert(AFTER.into(), later);
        }
        self.note(format!("{blocked} works again; {busiest} still has most of the traffic"))
    }

    /// Has the seed node count its bytes once the requester has received so many more replies.
    /// Returns whether both were done in time.
    async fn count_after(&mut self, replies: usize, when: &'static str) -> Result<bool> {
        let enough = self.state.requests.answered.len() + replies;
        let have_come =
            self.wait_until(LONG_TIMEOUT, &|state| enough <= state.requests.answered.len()).await?;
        self.send(SEED_NODE, &ChildCommand::Count(when.into()));
        let counted = self
            .wait_until(SHORT_TIMEOUT, &|state| {
                state.nodes[SEED_NODE].bytes_received.contains_key(when)
            })
            .await?;
        Ok(have_come && counted)
    }

    fn show_bytes(&mut self, blocked: &str) -> Result<()> {
        let span = |span: &str, from, to| {
            let bytes = self.state.bytes_between(from, to).into_iter();
            let is_used = |(scheme, _): &(String, u64)| self.plan.schemes.contains(&&**scheme);
            ByteCounts { span: span.into(), bytes: bytes.filter(is_used).collect() }
        };
        let meanwhile = format!("while {blocked} is blocked");
        let spans = vec![span("before", FIRST, BEFORE), span(&meanwhile, BLOCKED, AFTER)];
        self.print(now(), &DemoEvent::Bytes { node: self.name(SEED_NODE), spans })
    }

    /// Has a node leave.
    async fn leave(&mut self) -> Result<bool> {
        let leaver = self.plan.leaver();
        self.print_step("LEAVE", format!("{} leaves the cluster", self.name(leaver)))?;
        let from = now();
        self.state.nodes[leaver].process = ProcessState::Leaving;
        self.send(leaver, &ChildCommand::Leave);
        let is_known = |state: &DemoState| {
            let all =
                state.others(leaver).all(|by| state.has_status(by, leaver, MemberStatus::Left));
            all && state.nodes[leaver].process == ProcessState::Gone
        };
        self.wait_until(LONG_TIMEOUT, &is_known).await?;
        self.add_result(self.state.check_leave(leaver, from))?;
        self.pause()
    }

    fn name(&self, at: usize) -> &'static str {
        self.state.nodes[at].name
    }
}

fn has_full_view(state: &DemoState) -> bool {
    let (seen, all) = state.views();
    seen == all
}

/// For what takes a second if nothing disturbs it.
const SHORT_TIMEOUT: Duration = Duration::from_secs(10);
/// For what takes several seconds.
const LONG_TIMEOUT: Duration = Duration::from_secs(30);
/// Replies for which transports are compared.
const REPLIES: usize = 100;
/// How often the bytes are counted until the unblocked transport is used again.
const MAX_COUNTS: usize = 12;
