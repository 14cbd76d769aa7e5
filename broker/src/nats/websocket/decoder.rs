//! Turns the frames of a WebSocket client into the stream of their payloads. Does no I/O.

use std::{io::Cursor, mem};

use tungstenite::protocol::frame::{
    FrameHeader,
    coding::{Control, Data, OpCode},
};

/// Decodes frames in place. The borders of messages mean nothing to NATS, so no frame is buffered,
/// whatever its length.
#[derive(Default)]
pub(in crate::nats) struct Decoder {
    /// The beginning of a header that is not complete.
    header: Vec<u8>,
    frame: Option<Frame>,
    /// The payload of the current frame, if it is a control frame.
    control: Vec<u8>,
    /// Whether a message has begun and not ended.
    is_in_message: bool,
    /// The payload of the last ping that is not answered.
    pub(in crate::nats) ping: Option<Vec<u8>>,
    /// Set once the client has sent a close frame, or has broken this rule. Nothing further is decoded.
    pub(in crate::nats) end: Option<Result<(), &'static str>>,
}

/// A frame whose payload is arriving.
struct Frame {
    opcode: OpCode,
    /// Its first byte applies to the next one of the payload.
    mask: [u8; 4],
    left: u64,
}

impl Decoder {
    /// Decodes the next bytes of the conn. Moves the payloads in them to the front, and returns their length.
    pub(in crate::nats) fn decode(&mut self, bytes: &mut [u8]) -> usize {
        let (mut from, mut to) = (0, 0);
        while from < bytes.len() && self.end.is_none() {
            if let Some(frame) = &mut self.frame {
                let part = from..from + frame.unmask(&mut bytes[from..]);
                from = part.end;
                if matches!(frame.opcode, OpCode::Data(_)) {
                    bytes.copy_within(part.clone(), to);
                    to += part.len();
                } else {
                    self.control.extend_from_slice(&bytes[part]);
                }
            } else {
                match self.read_header(&bytes[from..]) {
                    Ok(len) => from += len,
                    Err(rule) => self.end = Some(Err(rule)),
                }
            }
            self.finish_frame();
        }
        to
    }

    /// Returns how many of the bytes belong to the next header.
    fn read_header(&mut self, bytes: &[u8]) -> Result<usize, &'static str> {
        let before = self.header.len();
        self.header.extend(bytes.iter().take(MAX_HEADER_LEN - before));
        let mut cursor = Cursor::new(&self.header);
        let parsed = FrameHeader::parse(&mut cursor).map_err(|_| "a frame has a known opcode")?;
        let Some((header, left)) = parsed else { return Ok(bytes.len()) };
        let len = cursor.position() as usize - before;
        self.header.clear();
        self.check(&header, left)?;
        let mask = header.mask.ok_or("a client masks its frames")?;
        self.frame = Some(Frame { opcode: header.opcode, mask, left });
        Ok(len)
    }

    fn check(&mut self, header: &FrameHeader, len: u64) -> Result<(), &'static str> {
        if header.rsv1 || header.rsv2 || header.rsv3 {
            return Err("reserved bits are 0, since there is no compression");
        }
        let (is_valid, rule) = match header.opcode {
            OpCode::Control(_) => (
                header.is_final && len <= MAX_CONTROL_LEN,
                "a control frame is whole and has at most 125 bytes",
            ),
            OpCode::Data(kind) => (
                mem::replace(&mut self.is_in_message, !header.is_final) == (kind == Data::Continue),
                "all frames of a message but the first are continuations",
            ),
        };
        is_valid.then_some(()).ok_or(rule)
    }

    fn finish_frame(&mut self) {
        let Some(frame) = self.frame.take_if(|frame| frame.left == 0) else { return };
        let payload = mem::take(&mut self.control);
        match frame.opcode {
            OpCode::Control(Control::Ping) => self.ping = Some(payload),
            OpCode::Control(Control::Close) => self.end = Some(Ok(())),
            _ => (),
        }
    }
}

impl Frame {
    /// Unmasks as many of the bytes as belong to the payload. Returns how many.
    fn unmask(&mut self, bytes: &mut [u8]) -> usize {
        let len = bytes.len().min(usize::try_from(self.left).unwrap_or(usize::MAX));
        let (words, rest) = bytes[..len].as_chunks_mut();
        let mask = u32::from_ne_bytes(self.mask);
        words.iter_mut().for_each(|word| *word = (u32::from_ne_bytes(*word) ^ mask).to_ne_bytes());
        rest.iter_mut().zip(self.mask).for_each(|(byte, mask)| *byte ^= mask);
        self.mask.rotate_left(rest.len());
        self.left -= len as u64;
        len
    }
}

/// Two bytes, the length in eight, and the mask.
const MAX_HEADER_LEN: usize = 14;
const MAX_CONTROL_LEN: u64 = 125;

#[cfg(test)]
mod tests {
    use tungstenite::protocol::frame::Frame as Encoded;

    use super::*;

    fn masked(mut frame: Encoded) -> Vec<u8> {
        frame.header_mut().mask = Some([1, 20, 130, 255]);
        let mut bytes = Vec::new();
        frame.format(&mut bytes).unwrap();
        bytes
    }

    #[test]
    fn payloads_are_the_same_however_the_bytes_arrive() {
        let long = "x".repeat(70_000);
        let frames = [
            Encoded::message("PUB a", OpCode::Data(Data::Text), false),
            Encoded::ping("there?"),
            Encoded::message("", OpCode::Data(Data::Continue), true),
            Encoded::message(long.clone(), OpCode::Data(Data::Binary), true),
            Encoded::close(None),
            Encoded::message("late", OpCode::Data(Data::Binary), true),
        ];
        let bytes = frames.map(masked).concat();
        for len in (1..20).chain([bytes.len()]) {
            let (mut decoder, mut payloads) = (Decoder::default(), Vec::new());
            for chunk in bytes.clone().chunks_mut(len) {
                let decoded = decoder.decode(chunk);
                payloads.extend_from_slice(&chunk[..decoded]);
            }
            assert!(payloads == format!("PUB a{long}").as_bytes(), "{len}");
            assert_eq!((decoder.ping, decoder.end), (Some("there?".into()), Some(Ok(()))));
        }
    }

    #[test]
    fn a_frame_that_breaks_a_rule_ends_the_stream() {
        for (bytes, rule) in [
            (&[0x82, 0x00][..], "masks"),
            (&[0xc2, 0x80, 0, 0, 0, 0], "reserved"),
            (&[0x83, 0x80, 0, 0, 0, 0], "opcode"),
            (&[0x80, 0x80, 0, 0, 0, 0], "continuations"),
            (&[0x09, 0x80, 0, 0, 0, 0], "whole"),
            (&[0x89, 0xfe, 0, 126, 0, 0, 0, 0], "125"),
        ] {
            let mut decoder = Decoder::default();
            assert_eq!(decoder.decode(&mut bytes.to_vec()), 0);
            assert!(decoder.end.unwrap().unwrap_err().contains(rule), "{rule}");
        }
    }
}
