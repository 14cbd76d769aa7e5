//! Lines of a bounded length, whatever the input holds.

use std::io;

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};

/// Reads lines, and holds one of them at a time.
pub(super) struct BoundedLines<R> {
    reader: BufReader<R>,
    line: Vec<u8>,
    max_len: usize,
}

/// The next line of the input.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Line<'a> {
    /// The line without its end, `\n` or `\r\n`.
    Whole(&'a [u8]),
    /// The line is longer than allowed, and was skipped. It has this number of bytes without its end.
    TooLong(u64),
}

impl<R: AsyncRead + Unpin> BoundedLines<R> {
    /// Reads lines of up to `max_len` bytes from `reader`.
    pub(super) fn new(reader: R, max_len: usize) -> Self {
        Self { reader: BufReader::new(reader), line: Vec::new(), max_len }
    }

    /// Returns the next line, or `None` at the end of the input.
    ///
    /// Not cancel-safe: a part of the line may be lost.
    pub(super) async fn next(&mut self) -> io::Result<Option<Line<'_>>> {
        if self.read_part(self.max_len + LINE_END_LEN).await? == 0 {
            return Ok(None);
        }
        if self.max_len < without_end(&self.line).len() {
            return Ok(Some(Line::TooLong(self.skip_rest().await?)));
        }
        Ok(Some(Line::Whole(without_end(&self.line))))
    }

    /// Skips the rest of a line. Returns the length of the whole line without its end.
    async fn skip_rest(&mut self) -> io::Result<u64> {
        let mut len = 0;
        let mut is_cr_last = false;
        loop {
            let end = self.line.len() - without_end(&self.line).len();
            // The two bytes of an end may be in two parts.
            let is_end_split = is_cr_last && self.line == b"\n";
            len = len + (self.line.len() - end) as u64 - u64::from(is_end_split);
            is_cr_last = self.line.ends_with(b"\r");
            if self.line.ends_with(b"\n") || self.read_part(SKIPPED_PART_LEN).await? == 0 {
                return Ok(len);
            }
        }
    }

    /// Reads up to the end of the line, and at most `max` bytes.
    async fn read_part(&mut self, max: usize) -> io::Result<usize> {
        self.line.clear();
        (&mut self.reader).take(max as u64).read_until(b'\n', &mut self.line).await
    }
}

fn without_end(line: &[u8]) -> &[u8] {
    let Some(line) = line.strip_suffix(b"\n") else { return line };
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// The length of the longest end of a line, `\r\n`.
const LINE_END_LEN: usize = 2;
/// Bytes that are read at once of a line that is skipped.
const SKIPPED_PART_LEN: usize = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_line_that_is_too_long_is_skipped_and_the_next_one_is_read() {
        let long = "x".repeat(3 * SKIPPED_PART_LEN);
        let input = format!("1234\r\n12345\n12345\r\n123456\n{long}\r\n\n\r\n1234\n{long}\nend\r");
        let mut lines = BoundedLines::new(input.as_bytes(), 4);
        let mut read = Vec::new();
        while let Some(line) = lines.next().await.expect("memory can be read") {
            read.push(match line {
                Line::Whole(line) => String::from_utf8_lossy(line).into_owned(),
                Line::TooLong(len) => format!("too long: {len}"),
            });
        }
        let [five, six] = ["too long: 5", "too long: 6"];
        let long = &*format!("too long: {}", long.len());
        assert_eq!(read, ["1234", five, five, six, long, "", "", "1234", long, "end\r"]);
        assert!(lines.line.capacity() <= 2 * SKIPPED_PART_LEN);
    }
}
