//! Several messages in one input.

/// Returns the messages of an input, each of which has its length in two bytes before it. The last
/// one may be cut.
pub(crate) fn split(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let len = usize::from(u16::from_be_bytes(*input.split_first_chunk()?.0));
        let rest = input.get(2..)?;
        let (message, rest) = rest.split_at(len.min(rest.len()));
        input = rest;
        Some(message)
    })
}

/// Returns the input that [`split`] splits into these messages. Bytes beyond 65,535 of a message are
/// left out.
pub(crate) fn join<'a>(messages: impl IntoIterator<Item = &'a [u8]>) -> Vec<u8> {
    let mut input = Vec::new();
    for message in messages {
        let message = message.get(..usize::from(u16::MAX)).unwrap_or(message);
        input.extend((message.len() as u16).to_be_bytes());
        input.extend(message);
    }
    input
}
