//! The table of nodes, which shows how each of them sees the others.

use rumormill_gossip::MemberStatus;
use serde::Serialize;
use serde_json::{Value, json};

use super::{
    messages::Status,
    paint::{Line, Paint},
    state::{DemoState, Node, ProcessState},
};

/// Returns a line for each node: how it sees the others, and how many rumors it has received.
pub(super) fn table(state: &DemoState) -> Vec<Line> {
    let letters: String = state.nodes.iter().filter_map(|node| node.name.chars().next()).collect();
    let head = row("node", "process", "transports", "received");
    let mut lines =
        vec![Line::of(Paint::Dim, head.0).and(Paint::Dim, letters).and(Paint::Dim, head.1)];
    lines.extend((0..state.nodes.len()).map(|at| line(state, at)));
    lines
}

fn line(state: &DemoState, at: usize) -> Line {
    let node = &state.nodes[at];
    let (received, all) = state.received_count(at);
    let (process, paint) = process(node);
    let (left, right) = row(node.name, &process, &schemes(node), &format!("{received}/{all}"));
    let mut line = Line::of(paint, left);
    for (of, view) in node.views.iter().enumerate() {
        let (symbol, paint) = match (view, has_view(node)) {
            (_, false) => (' ', Paint::Plain),
            _ if of == at => ('=', Paint::Dim),
            (Some(view), true) => symbol(*view),
            (None, true) => ('.', Paint::Dim),
        };
        line = line.and(paint, symbol);
    }
    line.and(paint, if has_view(node) { right } else { String::new() })
}

/// Returns the columns before and after those that show how a node sees the others.
fn row(node: &str, process: &str, schemes: &str, received: &str) -> (String, String) {
    (format!(" {node:<7} {process:>7}  {schemes:<23}  "), format!("  {received:>9}"))
}

fn process(node: &Node) -> (String, Paint) {
    match node.process {
        ProcessState::Starting => ("starts".into(), Paint::Dim),
        ProcessState::Up | ProcessState::Leaving | ProcessState::Ending | ProcessState::Ended => {
            (node.pid.to_string(), Paint::Plain)
        }
        ProcessState::Killed | ProcessState::Dead => ("killed".into(), Paint::Bad),
        ProcessState::Gone => ("left".into(), Paint::Dim),
    }
}

fn has_view(node: &Node) -> bool {
    // The last view of a node stays readable when the demo ends.
    matches!(
        node.process,
        ProcessState::Up | ProcessState::Leaving | ProcessState::Ending | ProcessState::Ended
    )
}

/// Returns the transports of a node; a blocked one is in brackets.
fn schemes(node: &Node) -> String {
    let shown = node.schemes.split(' ').map(|scheme| {
        if node.blocked.as_deref() == Some(scheme) { format!("[{scheme}]") } else { scheme.into() }
    });
    shown.collect::<Vec<_>>().join(" ")
}

fn symbol(status: MemberStatus) -> (char, Paint) {
    match status {
        MemberStatus::Alive => ('+', Paint::Good),
        MemberStatus::Suspected => ('?', Paint::Odd),
        MemberStatus::Failed => ('x', Paint::Bad),
        MemberStatus::Left => ('-', Paint::Dim),
    }
}

/// How a node sees another one, as JSON.
#[derive(Serialize)]
struct View(#[serde(with = "Status")] MemberStatus);

/// Formats the same as JSON.
pub(super) fn to_value(state: &DemoState, at: f64) -> Value {
    let node = |node: &Node| {
        let sees = node.views.iter().zip(&state.nodes).filter_map(|(view, of)| {
            let is_other = of.name != node.name;
            view.filter(|_| is_other && has_view(node)).map(|view| (of.name, json!(View(view))))
        });
        json!({ "node": node.name, "there": has_view(node), "sees": sees.collect::<Value>() })
    };
    let nodes: Vec<_> = state.nodes.iter().map(node).collect();
    json!({ "what": "members", "at": at, "nodes": nodes })
}

/// Returns the line that explains the symbols.
pub(super) fn legend() -> Line {
    Line::of(Paint::Dim, LEGEND)
}

const LEGEND: &str = " view of each other node: + alive  ? suspected  x failed  - left  . unknown";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::{
        chaos::Chaos,
        messages::{ChildEvent, ChildEventKind},
        paint::Colours,
        plan::{NAMES, Plan},
    };

    fn state(nodes: usize) -> DemoState {
        let schemes = vec!["quic", "tcp", "tls", "udp", "unix"];
        let mut state = DemoState::new(&Plan::new(nodes, schemes, Chaos::default(), 20));
        for at in 0..nodes {
            state.start(at, 4_194_304);
            state.on_event(
                at,
                ChildEvent { at: 1, kind: ChildEventKind::Ready { addrs: Vec::new() } },
            );
        }
        state
    }

    fn texts(state: &DemoState) -> Vec<String> {
        let render = |line: Line| line.render(usize::MAX, Colours::None);
        table(state).into_iter().map(render).collect()
    }

    #[test]
    fn the_largest_cluster_fits_into_eighty_columns() {
        let mut state = state(NAMES.len());
        state.nodes[0].blocked = Some("unix".into());
        for number in 0..2000 {
            state.on_event(
                1,
                ChildEvent {
                    at: 1,
                    kind: ChildEventKind::BroadcastSent { number, text: "a".into() },
                },
            );
        }
        assert!(texts(&state).iter().all(|line| line.len() <= 80), "{:#?}", texts(&state));
    }

    #[test]
    fn each_row_shows_how_one_node_sees_the_others() {
        let mut state = state(5);
        let changes =
            [(1, MemberStatus::Alive), (2, MemberStatus::Suspected), (3, MemberStatus::Failed)];
        for (of, to) in changes {
            let node = NAMES[of].into();
            state.on_event(
                0,
                ChildEvent { at: 2, kind: ChildEventKind::StatusChanged { node, to } },
            );
        }
        let alice = texts(&state).swap_remove(1);
        assert_eq!(alice, " alice   4194304  quic tcp tls udp unix    =+?x.        0/0");
        state.nodes[3].process = ProcessState::Dead;
        assert_eq!(texts(&state).swap_remove(4), " dave     killed  tls");
    }
}
