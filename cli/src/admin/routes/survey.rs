//! Collects the tests of a node and the reports of its members, for `ping --all`.

use std::{
    io::{self, Write},
    time::Duration,
};

use rumormill_host::{
    admin::Client,
    json::{FindingKind, Member, RouteFindings, RouteTest, Status},
};
use serde::Serialize;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use crate::{
    Result,
    admin::{natural_order, percent_encode},
    output::columns::Style,
};

/// What is known of the routes of a cluster.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The node that has run the tests.
    pub(super) own: Member,
    /// Its status before the tests.
    pub(super) status: Status,
    /// The other live members, by name.
    pub(super) members: Vec<Surveyed>,
    /// The members that have failed, and that no other node has replaced.
    pub(super) failed: Vec<Member>,
    /// The members that have left or restarted meanwhile. Their results say nothing.
    pub(super) changed: Vec<Member>,
}

/// A member, the tests of the routes to it, and its report on its own routes.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Surveyed {
    #[serde(flatten)]
    pub(super) member: Member,
    pub(super) tests: Vec<RouteTest>,
    pub(super) report: RouteFindings,
}

impl Survey {
    pub(super) async fn run(client: &Client) -> Result<Self> {
        // First, so that a node which joins in between is not listed without its members.
        let status = settled_status(client).await?;
        let mut listed = members(client).await?;
        listed.sort_by(|one, other| natural_order::compare(&one.name, &other.name));
        let mut survey = Self { status, ..Self::default() };
        for member in listed {
            match &*member.status {
                _ if member.is_self => survey.own = member,
                "alive" | "suspected" => {
                    survey.members.push(Surveyed { member, ..Surveyed::default() })
                }
                "failed" if member.replaced_by.is_none() => survey.failed.push(member),
                _ => (),
            }
        }
        let tests = survey.members.iter().map(|it| test(client.clone(), it.member.node.clone()));
        let tests = run_bounded("tested", tests.collect()).await?;
        survey.members.iter_mut().zip(tests).for_each(|(member, tests)| member.tests = tests);
        survey.ask_members(client).await?;

        let current = members(client).await?;
        let has_changed = |Surveyed { member, .. }: &mut Surveyed| {
            let now = current.iter().find(|now| now.node == member.node);
            now.is_none_or(|now| now.status == "left" || now.started_ms != member.started_ms)
        };
        survey.changed = survey.members.extract_if(.., has_changed).map(|it| it.member).collect();
        Ok(survey)
    }

    /// Returns the node itself and the other live members.
    pub(super) fn all(&self) -> impl Iterator<Item = &Member> {
        [&self.own].into_iter().chain(self.members.iter().map(|it| &it.member))
    }

    pub(super) fn member(&self, node: &str) -> Option<&Member> {
        self.all().find(|member| member.node == node)
    }

    /// Asks each member for its faults.
    async fn ask_members(&mut self, client: &Client) -> Result<()> {
        let missed = self.members.iter().filter(|it| it.is_missed());
        let missed: Vec<_> = missed.map(|it| it.member.node.clone()).collect();
        let calls = self.members.iter().zip(self.repeated_tests()).map(|(it, tested)| {
            let others = self.members.iter().filter(|other| other.member.node != it.member.node);
            let control = others.min_by_key(|other| (other.has_fault(), other.needs_own_port()));
            let control = control.map(|other| other.member.node.clone());
            ask(client.clone(), it.member.node.clone(), tested, missed.clone(), control)
        });
        let reports = run_bounded("asked", calls.collect()).await?;
        self.members.iter_mut().zip(reports).for_each(|(member, report)| member.report = report);
        Ok(())
    }

    /// Returns the nodes that each member is to test. A few test this node, and the members to which its routes
    /// have a fault, which shows whose fault that is.
    fn repeated_tests(&self) -> Vec<Vec<String>> {
        let mut by_health: Vec<_> = self.members.iter().collect();
        // If no new socket of this node works, its own firewall admits only the nodes' port.
        let mut tests = self.members.iter().flat_map(|it| &it.tests);
        let has_new_sockets = tests.any(|test| test.loss.is_some());
        let may_be_closed = |it: &Surveyed| has_new_sockets && it.needs_own_port();
        by_health.sort_by_key(|it| (it.is_missed(), it.has_fault(), may_be_closed(it)));
        let witnesses = &by_health[..by_health.len().min(MAX_WITNESSES)];
        let faulty = by_health.iter().rev().filter(|it| it.has_fault() || may_be_closed(it));
        let wanted: Vec<_> =
            [&self.own].into_iter().chain(faulty.map(|it| &it.member)).map(|it| &it.node).collect();
        let tested_by = |surveyed: &Surveyed| {
            let member = &surveyed.member;
            let is_witness = witnesses.iter().any(|it| it.member.node == member.node);
            if !is_witness && may_be_closed(surveyed) {
                // That shows whether its own new sockets work.
                return vec![self.own.node.clone()];
            }
            let others = wanted.iter().copied().filter(|node| is_witness && **node != member.node);
            others.take(RouteFindings::MAX_TESTED).cloned().collect()
        };
        self.members.iter().map(tested_by).collect()
    }
}

impl Surveyed {
    /// Whether a dial over one of its transports has failed.
    fn is_missed(&self) -> bool {
        self.tests.iter().any(|test| !test.admitted)
    }

    fn needs_own_port(&self) -> bool {
        self.tests.iter().any(|test| test.only_own_socket)
    }

    fn has_fault(&self) -> bool {
        let loses = |test: &RouteTest| test.long_messages == Some(false) || test.is_lossy();
        self.is_missed() || self.tests.iter().any(loses)
    }
}

async fn members(client: &Client) -> Result<Vec<Member>> {
    Ok(client.get_as("/routes").await?)
}

async fn test(client: Client, node: String) -> Result<Vec<RouteTest>> {
    let path = format!("/ping-transports?to={}", percent_encode(&node));
    Ok(client.post_as(&path, "").await?)
}

/// Asks a member for its faults, and has it test the members in `tested`. This node cannot dial those in `missed`.
/// The member also tests `control` if that has to show whether its new sockets work.
async fn ask(
    client: Client,
    node: String,
    tested: Vec<String>,
    missed: Vec<String>,
    control: Option<String>,
) -> Result<RouteFindings> {
    let request = async |tested: &[String]| {
        let path = format!(
            "/route-findings?of={}&test={}",
            percent_encode(&node),
            percent_encode(&tested.join(","))
        );
        client.post_as::<RouteFindings>(&path, "").await
    };
    let mut report = request(&tested).await?;
    // A verdict outlasts the repair of its fault until the member's next dial, so a test has to confirm it.
    let mut doubted: Vec<_> = report.findings.iter().map(|finding| finding.node.clone()).collect();
    if report.findings.iter().any(|finding| finding.result == FindingKind::OnlyOwnSocket) {
        doubted.splice(..0, control);
    }
    doubted.retain(|other| !missed.contains(other) && !tested.contains(other) && *other != node);
    doubted.dedup();
    doubted.truncate(RouteFindings::MAX_TESTED);
    // The node refuses ids that a faulty member has made up.
    if !doubted.is_empty()
        && let Ok(confirmed) = request(&doubted).await
    {
        report.findings.extend(confirmed.findings);
    }
    Ok(report)
}

/// Runs a few requests at a time, and returns their results in order. A terminal shows how many are `done`.
async fn run_bounded<T: Send + 'static>(
    done: &str,
    requests: Vec<impl Future<Output = Result<T>> + Send + 'static>,
) -> Result<Vec<T>> {
    let progress = Progress { is_shown: Style::of_stderr() != Style::Pipe };
    let total = requests.len();
    let mut waiting = requests.into_iter().enumerate();
    let mut running = JoinSet::new();
    let mut results = Vec::new();
    loop {
        for (index, request) in waiting.by_ref().take(MAX_REQUESTS - running.len()) {
            running.spawn(async move { (index, request.await) });
        }
        progress.show(&format!("{done} {} of {total} members", results.len()));
        let Some(joined) = running.join_next().await else { break };
        let (index, result) = joined.expect("invariant: a request neither panics nor is aborted");
        results.push((index, result?));
    }
    results.sort_by_key(|(index, _)| *index);
    Ok(results.into_iter().map(|(_, result)| result).collect())
}

/// A line on standard error that is rewritten, and erased when this is dropped.
struct Progress {
    is_shown: bool,
}

impl Progress {
    fn show(&self, text: &str) {
        if self.is_shown {
            // The result does not depend on it.
            drop(write!(io::stderr(), "\r{text:PROGRESS_WIDTH$}\r"));
        }
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.show("");
    }
}

/// Returns the status, but first waits for a node that is looking for its cluster without a fault, as a first node
/// does after its start.
async fn settled_status(client: &Client) -> Result<Status> {
    let deadline = Instant::now() + SEARCH_TIMEOUT;
    loop {
        let status: Status = client.get_as("/status").await?;
        let has_fault = status.join_attempts.iter().any(|attempt| attempt.reason.is_some());
        if status.looking.is_none() || has_fault || Instant::now() >= deadline {
            return Ok(status);
        }
        sleep_until(Instant::now() + STATUS_INTERVAL).await;
    }
}

const SEARCH_TIMEOUT: Duration = Duration::from_secs(8);
const STATUS_INTERVAL: Duration = Duration::from_millis(100);
/// The members that are tested or asked at a time. The admin API runs 16 such requests.
const MAX_REQUESTS: usize = 12;
/// The members that repeat the tests which have found a fault here.
const MAX_WITNESSES: usize = 8;
const PROGRESS_WIDTH: usize = 30;
