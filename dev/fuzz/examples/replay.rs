//! Runs a target with the inputs in some files, or writes the seeds of all targets.

use std::{env, error::Error, fs, path::Path};

use rumormill_fuzz::{TARGETS, seeds};

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = env::args().skip(1);
    match arguments.next().as_deref() {
        None | Some("-h" | "--help") => Err(USAGE.into()),
        Some("seeds") => write_seeds(Path::new(&arguments.next().ok_or(USAGE)?)),
        Some(name) => {
            let target = TARGETS.iter().find(|target| target.name == name).ok_or(USAGE)?;
            for path in arguments {
                eprintln!("{path}");
                (target.run)(&fs::read(path)?);
            }
            Ok(())
        }
    }
}

const USAGE: &str = "usage: replay TARGET INPUT..., or replay seeds FOLDER";

fn write_seeds(folder: &Path) -> Result<(), Box<dyn Error>> {
    for seed in seeds::seeds() {
        let folder = folder.join(seed.target);
        fs::create_dir_all(&folder)?;
        fs::write(folder.join(seed.name), seed.input)?;
    }
    Ok(())
}
