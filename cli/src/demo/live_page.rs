//! The live page of the cluster, on which the demo can be watched.

use std::{
    io,
    path::{Path, PathBuf},
};

use rumormill_node::admin::{AdminAddr, Client, Dashboard};

/// Returns the path of a node's admin socket: in the folder of the demo, or named after it.
pub(super) fn admin_socket(folder: &Path, name: &str) -> PathBuf {
    if cfg!(windows) {
        let folder = folder.file_name().unwrap_or_default().to_string_lossy();
        format!("{folder}-{name}").into()
    } else {
        folder.join(format!("{name}.admin"))
    }
}

/// Serves the page as the first of these nodes sees the cluster, with the members that the others reach.
pub(super) async fn serve(folder: &Path, names: &[&str]) -> io::Result<Dashboard> {
    let client = |name: &&str| Client::new(AdminAddr::Socket(admin_socket(folder, name)));
    let mut clients = names.iter().map(client);
    let first = clients.next().ok_or(io::ErrorKind::NotFound)?;
    Dashboard::start(first, clients.collect(), 0).await
}
