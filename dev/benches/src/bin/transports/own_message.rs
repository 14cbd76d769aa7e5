//! Messages that share no bytes: the sender makes each of them, and the receiver reads it.

use rumormill_transport_api::Batch;

/// Makes messages of one length, which begin and end with their number.
pub(crate) struct MessageSource {
    template: Vec<u8>,
    count: u64,
}

/// Reads the messages of a [`MessageSource`].
#[derive(Default)]
pub(crate) struct MessageCheck {
    count: u64,
}

impl MessageSource {
    pub(crate) fn new(size: usize) -> Self {
        Self { template: vec![0x5a; size], count: 0 }
    }

    /// Returns the length of a message.
    pub(crate) fn size(&self) -> usize {
        self.template.len()
    }

    /// Returns the next message.
    pub(crate) fn next(&mut self) -> Vec<u8> {
        let mut message = self.template.clone();
        write_number(&mut message, &mut self.count);
        message
    }

    /// Returns the next message where the last one was.
    pub(crate) fn next_in_place(&mut self) -> &[u8] {
        write_number(&mut self.template, &mut self.count);
        &self.template
    }

    /// Appends the next message to `buffer`.
    pub(crate) fn append_to(&mut self, buffer: &mut Vec<u8>) {
        let start = buffer.len();
        buffer.extend_from_slice(&self.template);
        write_number(&mut buffer[start..], &mut self.count);
    }

    /// Appends the next message to `batch`.
    pub(crate) fn push_to(&mut self, batch: &mut Batch) {
        write_number(batch.push_slice(&self.template), &mut self.count);
    }
}

impl MessageCheck {
    /// Whether `message` is the next one.
    pub(crate) fn is_next(&mut self, message: &[u8]) -> bool {
        let number = self.count.to_be_bytes();
        self.count += 1;
        message.first_chunk() == Some(&number) && message.last_chunk() == Some(&number)
    }
}

/// Writes the number of a message to its beginning and its end, and counts it.
fn write_number(message: &mut [u8], count: &mut u64) {
    let number = count.to_be_bytes();
    if let Some(first) = message.first_chunk_mut() {
        *first = number;
    }
    if let Some(last) = message.last_chunk_mut() {
        *last = number;
    }
    *count += 1;
}
