//! Calls with serde types.

use rumormill_protocol::{Call, CallError, Caller, ErrorKind, Protocol};
use serde::{Deserialize, Serialize};

use crate::peer::{MS, echo, network, pair};

#[derive(Clone, Serialize, Deserialize)]
struct Divide(u32, u32);

impl Call for Divide {
    const NAME: &str = "divide/1";
    type Reply = u32;
    type Error = String;
}

async fn divide((): (), _: Caller, Divide(a, b): Divide) -> Result<u32, String> {
    a.checked_div(b).ok_or_else(|| "by zero".into())
}

#[tokio::test(start_paused = true)]
async fn replies_and_errors_have_their_types_and_other_bytes_are_refused() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::calls((), divide));
    assert_eq!(a.protocols.call(b.id, Divide(84, 2)).await, Ok(42));
    assert_eq!(
        a.protocols.call(b.id, Divide(1, 0)).await,
        Err(CallError::Failed("by zero".into()))
    );
    assert_eq!(a.protocols.query([b.id], Divide(9, 3)).first(1).await.unwrap(), [(b.id, 3)]);
    for bytes in [&[][..], &[1], &[1, 1, 1], &[0xff; 20]] {
        let error = a.protocols.call_bytes(b.id, Divide::NAME, bytes).await.unwrap_err();
        assert_eq!(error.kind(), Some(ErrorKind::InvalidRequest));
    }
    a.serve(echo(Divide::NAME, MS));
    let error = b.protocols.call(a.id, Divide(1, 1)).await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::InvalidReply));
}

#[cfg(feature = "tower")]
#[tokio::test(start_paused = true)]
async fn calls_are_tower_services_in_both_directions() {
    use std::{
        future::{Ready, ready},
        task::{Context, Poll},
    };

    use tower_service::Service;

    #[derive(Clone)]
    struct Remainder;

    impl Service<(Caller, Divide)> for Remainder {
        type Response = u32;
        type Error = String;
        type Future = Ready<Result<u32, String>>;

        fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), String>> {
            Poll::Ready(Ok(()))
        }

        fn call(&mut self, (_, Divide(a, b)): (Caller, Divide)) -> Self::Future {
            ready(Ok(a % b))
        }
    }

    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::service(Remainder));
    assert_eq!(a.protocols.client(b.id).call(Divide(7, 4)).await, Ok(3));
}
