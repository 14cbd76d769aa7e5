//! Tests of the listener at `stdio://`, in a program that this one dials.

use std::future::ready;

use rumormill_transport_api::{Batch, Error, Limits, Reader, Target, Transport, Writer, serve};

use super::child::{block_on, restore_stdout, starting};
use crate::{Stdio, StdioConn};

/// Sends every message back, and prints a lot that is no message.
#[expect(clippy::print_stdout, reason = "what is printed must not reach the peer")]
pub(super) fn echo() {
    restore_stdout();
    block_on(async {
        let (stdio, addr) = (Stdio::default(), "stdio://".parse().expect("an address"));
        // A listener that has accepted nothing gives the streams back.
        drop(stdio.listen(&addr).await.expect("listening"));
        let listener = stdio.listen(&addr).await.expect("listening again");
        println!("listening");
        let second = stdio.listen(&addr).await.map(drop);
        assert!(matches!(second, Err(Error::InUse { .. })), "{second:?}");
        let server = serve(listener, Limits::default(), |_, message| {
            println!("{message:?}");
            ready(Some(message))
        });
        server.finished().await;
        println!("finished");
        let third = stdio.listen(&addr).await.map(drop);
        assert!(matches!(third, Err(Error::InUse { .. })), "{third:?}");
    });
}

#[test]
fn a_program_listens_at_its_standard_streams() {
    block_on(async {
        let StdioConn { info, mut reader, mut writer } = dial(&starting("echo", &[])).await;
        assert_eq!(info.remote.to_string(), "stdio:///bin/sh");
        for text in ["a", "", "bcd"] {
            writer.send(&mut Batch::from_iter([text])).await.expect("sending");
            let mut replies = Vec::new();
            reader.recv(&mut replies).await.expect("a reply");
            assert_eq!(replies, [text]);
        }
        writer.close().await.expect("closing");
        // It would be a cut if the program had failed.
        let end = reader.recv(&mut Vec::new()).await;
        assert!(matches!(end, Err(Error::Closed)), "{end:?}");
    });
}

async fn dial(stdio: &Stdio) -> StdioConn {
    let target = Target::new("stdio:///bin/sh".parse().expect("an address"));
    stdio.dial(&target).await.expect("a program")
}
