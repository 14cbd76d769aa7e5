//! The event loop of `rumormill broker`.

use std::{pin::pin, process::ExitCode, time::Duration};

use rumormill_host::{broker_server::BrokerServer, config::broker::Loaded};
use rumormill_primitives::json_line;
use serde_json::{Value, json};

use super::Error;
use crate::broker::printed_address::for_clients;
use crate::{
    Result, output,
    service::{Supervisor, Wake, undelivered},
};

/// A running broker, and what it reacts to: signals, changed files and admin requests.
pub(super) struct BrokerLoop {
    pub(super) server: BrokerServer,
    pub(super) supervisor: Supervisor<Loaded>,
    pub(super) is_json: bool,
}

impl BrokerLoop {
    pub(super) async fn run(mut self) -> Result<ExitCode> {
        let config = self.server.config();
        let (broker, id) = (config.hosted(), self.server.id());
        for addr in self.server.addresses() {
            let addr =
                for_clients(&addr, id, &broker, &config.transports).unwrap_or(addr).to_string();
            self.print(
                &json!({ "event": "listening", "address": addr }),
                &format!("listening on {addr}"),
            );
        }
        self.print(&json!({ "event": "ready" }), "ready");
        self.supervisor.notifier.ready();
        self.notify_status();
        self.run_until_stopped().await;
        self.supervisor.notifier.stopping();
        let deadline = self.server.config().server.stop_deadline;
        output::note(format_args!(
            "stopping within {deadline:?}; a second signal ends the broker at once"
        ));
        let report = tokio::select! {
            biased;
            () = self.supervisor.signals.next() => return Err(Error::CutShort.into()),
            report = self.server.stop() => report,
        };
        undelivered::print(&report);
        let left: u64 = report.left.iter().map(|it| it.left.messages).sum();
        self.print(&undelivered::value(&report), &format!("stopped; messages left: {left}"));
        if report.left.is_empty() { Ok(ExitCode::SUCCESS) } else { Ok(ExitCode::FAILURE) }
    }

    /// Prints an event. A failure is ignored, since the broker runs on without a reader.
    fn print(&self, object: &Value, text: &str) {
        let line = if self.is_json { json_line(object) } else { text.into() };
        output::announce(line).unwrap_or_default();
    }

    async fn run_until_stopped(&mut self) {
        let broker = self.server.broker().clone();
        let mut is_lame_duck = false;
        let mut lame_duck = pin!(broker.lame_duck(LAME_DUCK_GRACE));
        loop {
            tokio::select! {
                () = self.server.stopped() => return,
                () = &mut lame_duck, if is_lame_duck => return,
                wake = self.supervisor.next() => match wake {
                    Wake::Stop => return,
                    Wake::LameDuck => {
                        is_lame_duck = true;
                        output::note(format_args!(
                            "lame duck mode: the broker stops when its NATS clients have left, or in {LAME_DUCK_GRACE:?}"
                        ));
                    }
                    Wake::Poll if self.is_finished() => return,
                    Wake::Poll => self.supervisor.poll(&self.server),
                    Wake::Reload(request) => self.supervisor.reload(&self.server, request).await,
                },
            }
            self.notify_status();
        }
    }

    /// Whether no client is left and none can connect any more: the program at `stdio://` is gone.
    fn is_finished(&self) -> bool {
        self.server.broker().addresses().is_empty() && self.server.broker().stats().conns == 0
    }

    fn notify_status(&mut self) {
        let notifier = &mut self.supervisor.notifier;
        if notifier.is_enabled() {
            let stats = self.server.broker().stats();
            let conns = stats.conns;
            let topics = stats.topics.len();
            notifier.status(&format!("conns: {conns}, topics: {topics}"));
        }
    }
}

/// How long NATS clients have to leave after SIGUSR2. nats-server begins to close their conns after that time.
const LAME_DUCK_GRACE: Duration = Duration::from_secs(10);
