//! Calls with serde types.

use rumormill_protocol::{Call, CallError, Caller, Codec, ErrorKind, Never, Protocol};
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

/// Defines a call that replies with its own type.
macro_rules! call {
    ($type:ident, $codec:ident) => {
        impl Call for $type {
            const NAME: &str = "find/1";
            const CODEC: Codec = Codec::$codec;
            type Reply = Self;
            type Error = Never;
        }
    };
}

#[tokio::test(start_paused = true)]
async fn with_message_pack_a_field_is_added_in_a_rolling_upgrade() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Old {
        text: String,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct New {
        #[serde(default)]
        limit: u32,
        text: String,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Renamed {
        words: String,
    }
    call!(Old, MessagePack);
    call!(New, MessagePack);
    call!(Renamed, MessagePack);

    let (old, new) = pair(&network(), "stream").await;
    old.serve(Protocol::calls((), async |(), _, request: Old| Ok(request)));
    new.serve(Protocol::calls((), async |(), _, request: New| Ok(request)));
    let reply = old.protocols.call(new.id, Old { text: "a".into() }).await;
    assert_eq!(reply, Ok(Old { text: "a".into() }));
    let reply = new.protocols.call(old.id, New { limit: 7, text: "a".into() }).await;
    assert_eq!(reply, Ok(New { limit: 0, text: "a".into() }));
    let error = new.protocols.call(old.id, Renamed { words: "a".into() }).await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::InvalidRequest));
    assert!(error.to_string().ends_with("decode the request: missing field `text`"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn what_postcard_cannot_carry_fails_with_its_cause_in_both_directions() {
    #[derive(Debug, Serialize, Deserialize)]
    struct Page {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        limit: Option<u32>,
    }
    call!(Page, Postcard);

    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::calls((), async |(), _, _: Page| Ok(Page { limit: None })));
    for (limit, kind) in [(None, ErrorKind::InvalidRequest), (Some(1), ErrorKind::InvalidReply)] {
        let error = a.protocols.call(b.id, Page { limit }).await.unwrap_err();
        assert_eq!(error.kind(), Some(kind));
        assert!(error.to_string().contains("leaves out 'limit'"), "{error}");
    }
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
