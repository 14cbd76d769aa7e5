//! A way to reach a peer.

use std::{net::SocketAddr, sync::Arc};

use crate::{path::Path, socket::Socket};

/// A socket and the path from it to a peer.
pub(crate) struct Route {
    pub(crate) socket: Arc<Socket>,
    pub(crate) remote: SocketAddr,
    pub(crate) path: Path,
}
