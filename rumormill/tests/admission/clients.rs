//! Clients stay admitted for longer than their first tickets last.

use rumormill::{Admission, Client, NodeBuilder, Protocol, Secret};

use super::{HOUR, Machines, WAIT, pause};
use crate::seeds::shifted;

impl Machines {
    async fn client(&self, host: &str, builder: NodeBuilder) -> Client {
        let builder = builder.registry(self.registry(host)).simulated(shifted(99), self.clock);
        builder.start_client().await.unwrap()
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_renews_its_ticket_from_an_invitation_or_a_secret() {
    for has_secret in [false, true] {
        let machines = Machines::new();
        let admission = Admission::secret(Secret::generate());
        let (a, builder) = if has_secret {
            let a = machines.start("a", machines.builder("a", admission.clone())).await;
            (a, machines.builder("client", admission))
        } else {
            let a = machines.init("a").await;
            machines.redeem("client", &a.operator().invite(HOUR).unwrap()).await.unwrap();
            (a, NodeBuilder::from_state_dir(&machines.dir("client")))
        };
        a.serve(Protocol::bytes("echo/1", (), async |(), _, request| Ok(request))).unwrap();
        let client = machines.client("client", builder).await;
        for _ in 0..15 {
            machines.pass_days(10).await;
        }
        machines.cut(&["client"], &["a"]);
        WAIT.until(|| client.followed().is_err()).await;
        pause(30).await;
        machines.heal(&["client"], &["a"]);
        WAIT.until(|| client.followed().is_ok()).await;
        client.call_bytes(a.id(), "echo/1", "").await.unwrap();
        assert!(a.gossip().members().is_empty());
    }
}
