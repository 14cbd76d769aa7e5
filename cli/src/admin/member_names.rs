//! Members in sentences.

/// Returns the name of a member, or else its id.
pub(super) fn label<'a>(name: &'a str, id: &'a str) -> &'a str {
    if name.is_empty() { id } else { name }
}

/// Joins names as in `a, b and c`. Of many, it gives the first ones and the number of the others.
pub(super) fn enumerate<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let names: Vec<_> = names.into_iter().collect();
    match names.split_last() {
        None => String::new(),
        Some((only, [])) => (*only).into(),
        Some((last, others)) if others.len() <= MAX_NAMES => {
            format!("{} and {last}", others.join(", "))
        }
        Some(_) => {
            format!("{} and {} more", names[..MAX_NAMES].join(", "), names.len() - MAX_NAMES)
        }
    }
}

const MAX_NAMES: usize = 5;
