//! The lines about a broker that is no node, and about the uplink of any broker.

use rumormill_node::json::{Process, Uplink};

use super::Page;

impl Page {
    /// Formats the process of a broker that is no node.
    pub(super) fn format_broker(mut self, process: &Process) -> Vec<String> {
        self.push("broker", "`rumormill topics` shows its topics");
        self.push("version", &process.version);
        self.push("ready", if process.ready { "yes" } else { "no, it is stopping" });
        self.push_uplink(process.uplink.as_ref());
        self.push_process(process);
        self.lines
    }

    pub(super) fn push_uplink(&mut self, uplink: Option<&Uplink>) {
        let Some(uplink) = uplink else { return };
        let state = match (&uplink.hub, &uplink.problem) {
            (Some(hub), _) => format!("attached to {hub}"),
            (None, Some(problem)) => format!("not attached: {problem}"),
            (None, None) => "not attached yet".into(),
        };
        let [sent, received] = [uplink.sent, uplink.received].map(|count| self.style.number(count));
        let dropped = uplink.dropped.iter().filter(|(_, count)| **count > 0);
        let dropped = dropped.map(|(reason, count)| {
            format!(", {} dropped ({})", self.style.number(*count), reason.replace('_', " "))
        });
        let counts =
            format!("{sent} messages sent, {received} received{}", dropped.collect::<String>());
        self.push_all("uplink", [state, counts]);
    }
}
