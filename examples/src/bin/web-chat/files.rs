//! What the page loads.

use std::{
    collections::BTreeMap,
    error::Error,
    fs, io,
    path::{Path, PathBuf},
};

/// The files by the path in their URL.
pub(crate) type Files = BTreeMap<String, File>;

pub(crate) struct File {
    pub(crate) media_type: &'static str,
    pub(crate) contents: Vec<u8>,
}

/// Returns the page and the client.
pub(crate) fn load() -> Result<Files, Box<dyn Error>> {
    let file = |media_type, contents: &str| File { media_type, contents: contents.into() };
    let page = include_str!("../../../web-chat/index.html");
    let style = include_str!("../../../web-chat/chat.css");
    let script = include_str!("../../../web-chat/chat.js");
    let mut files = Files::from([
        ("/".into(), file("text/html", page)),
        ("/chat.css".into(), file("text/css", style)),
        ("/chat.js".into(), file(JAVASCRIPT, script)),
    ]);
    for folder in ["", "wire/"] {
        add_client(&mut files, folder).map_err(|error| {
            format!(
                "the client is not built ({error}); run `npm run build --prefix clients/typescript`"
            )
        })?;
    }
    Ok(files)
}

/// Adds the modules in a folder of the client.
fn add_client(files: &mut Files, folder: &str) -> io::Result<()> {
    for entry in fs::read_dir(Path::new(CLIENT).join(folder))? {
        let path: PathBuf = entry?.path();
        if let Some(name) = path.file_name().and_then(|name| name.to_str())
            && path.extension().is_some_and(|extension| extension == "js")
        {
            let file = File { media_type: JAVASCRIPT, contents: fs::read(&path)? };
            files.insert(format!("/client/{folder}{name}"), file);
        }
    }
    Ok(())
}

const CLIENT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../clients/typescript/dist");
const JAVASCRIPT: &str = "text/javascript";
