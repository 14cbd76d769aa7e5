//! The ClientHello, the first message of a handshake (RFC 6347, section 4.2.2, and RFC 9147, section
//! 5.3).

/// A ClientHello that arrived whole in one datagram.
#[derive(Debug)]
pub(crate) struct ClientHello<'a> {
    /// The number that the client has chosen for this handshake.
    pub(crate) random: [u8; 32],
    /// The cookie that the listener has asked for, if there is one of the length of ours.
    pub(crate) cookie: Option<[u8; 32]>,
    /// The version and the random number.
    start: &'a [u8],
    session_id: &'a [u8],
    /// The cipher suites and compression methods, each with its length.
    choices: [&'a [u8]; 2],
    extensions: Vec<Extension<'a>>,
}

#[derive(Clone, Copy, Debug)]
struct Extension<'a> {
    kind: u16,
    content: &'a [u8],
}

impl<'a> ClientHello<'a> {
    /// Parses a datagram that begins with a whole ClientHello.
    pub(crate) fn parse(datagram: &'a [u8]) -> Option<Self> {
        let (record, rest) = datagram.split_first_chunk::<RECORD_HEADER_LEN>()?;
        let [HANDSHAKE, MAJOR_VERSION, _, 0, 0, .., high, low] = *record else { return None };
        let len = usize::from(u16::from_be_bytes([high, low]));
        let (header, mut body) = rest.get(..len)?.split_first_chunk::<MESSAGE_HEADER_LEN>()?;
        let [CLIENT_HELLO, a, b, c, _, _, 0, 0, 0, fragment_len @ ..] = *header else {
            return None;
        };
        if [a, b, c] != fragment_len || body.len() != length(&[a, b, c]) {
            return None;
        }
        let start = take(&mut body, 34)?;
        let session_id = vector(&mut body, 1)?;
        let cookie = vector(&mut body, 1)?;
        let choices = [vector(&mut body, 2)?, vector(&mut body, 1)?];
        let extensions = extensions(&mut body)?;
        let in_extension = extensions.iter().find(|extension| extension.kind == COOKIE);
        let cookie = match in_extension {
            Some(Extension { content, .. }) => content.get(2..)?,
            None => cookie,
        };
        let random = start[2..].try_into().ok()?;
        let cookie = cookie.try_into().ok();
        Some(Self { random, cookie, start, session_id, choices, extensions })
    }

    /// Returns what a client may change when it repeats this message with the cookie.
    pub(crate) fn layout(&self) -> Layout {
        let padding = self.extensions.iter().find(|extension| extension.kind == PADDING);
        Layout::new(&self.kinds(), padding.map(|padding| padding.content.len()))
    }

    /// Returns the types of the extensions, without that of the cookie.
    fn kinds(&self) -> Vec<u16> {
        self.extensions
            .iter()
            .map(|extension| extension.kind)
            .filter(|kind| *kind != COOKIE)
            .collect()
    }

    /// Returns the datagram with which the client began: the same message without a cookie, in the
    /// layout that it had then.
    ///
    /// DTLS 1.3 authenticates it, too. A client changes nothing else, since the listener asks for no other
    /// key (RFC 8446, section 4.1.2).
    pub(crate) fn first(&self, layout: Layout) -> Vec<u8> {
        let mut kinds = self.kinds();
        let padding = layout.padding().map(|len| vec![0; len]);
        kinds.retain(|kind| *kind != PADDING || padding.is_some());
        if padding.is_some() && !kinds.contains(&PADDING) {
            kinds.push(PADDING);
        }
        let mut extensions = Vec::new();
        for kind in layout.order(kinds) {
            let repeated = self.extensions.iter().find(|extension| extension.kind == kind);
            let content =
                if kind == PADDING { padding.as_deref() } else { repeated.map(|it| it.content) };
            extensions.extend(kind.to_be_bytes());
            push_vector(&mut extensions, 2, content.unwrap_or_default());
        }
        let [suites, compression] = self.choices;
        let mut body = self.start.to_vec();
        push_vector(&mut body, 1, self.session_id);
        push_vector(&mut body, 1, &[]);
        push_vector(&mut body, 2, suites);
        push_vector(&mut body, 1, compression);
        if !self.extensions.is_empty() {
            push_vector(&mut body, 2, &extensions);
        }
        let [.., a, b, c] = body.len().to_be_bytes();
        let message_header = [CLIENT_HELLO, a, b, c, 0, 0, 0, 0, 0, a, b, c];
        let mut datagram = vec![HANDSHAKE, MAJOR_VERSION, 0xfd, 0, 0, 0, 0, 0, 0, 0, 0];
        push_vector(&mut datagram, 2, &[&message_header, &*body].concat());
        datagram
    }
}

/// Whether a datagram is the answer of a server of DTLS 1.2 to a ClientHello: its request for a cookie, or
/// a ServerHello with a cipher suite that is not of version 1.3.
pub(crate) fn is_answer_of_1_2(datagram: &[u8]) -> bool {
    let Some(([HANDSHAKE, MAJOR_VERSION, _, 0, 0, ..], message)) =
        datagram.split_first_chunk::<RECORD_HEADER_LEN>()
    else {
        return false;
    };
    match message.split_first_chunk::<MESSAGE_HEADER_LEN>() {
        Some(([HELLO_VERIFY_REQUEST, ..], _)) => true,
        Some(([SERVER_HELLO, _, _, _, _, _, 0, 0, 0, ..], mut body)) => {
            let session_id = take(&mut body, 34).and_then(|_| vector(&mut body, 1));
            session_id.is_some() && body.first().is_some_and(|suite| *suite != SUITES_OF_1_3)
        }
        _ => false,
    }
}

fn extensions<'a>(body: &mut &'a [u8]) -> Option<Vec<Extension<'a>>> {
    let mut rest = &[][..];
    let mut extensions = Vec::new();
    if !body.is_empty() {
        rest = vector(body, 2)?;
    }
    while !rest.is_empty() {
        let kind = u16::from_be_bytes(take(&mut rest, 2)?.try_into().ok()?);
        // No type occurs twice (RFC 8446, section 4.2).
        let is_new = extensions.iter().all(|earlier: &Extension<'_>| earlier.kind != kind);
        (is_new && extensions.len() < MAX_EXTENSIONS).then_some(())?;
        extensions.push(Extension { kind, content: vector(&mut rest, 2)? });
    }
    body.is_empty().then_some(extensions)
}

/// Takes the next `len` bytes.
fn take<'a>(from: &mut &'a [u8], len: usize) -> Option<&'a [u8]> {
    from.split_off(..len)
}

/// Takes a vector behind its length, which has `len_bytes` bytes.
fn vector<'a>(from: &mut &'a [u8], len_bytes: usize) -> Option<&'a [u8]> {
    let len = length(take(from, len_bytes)?);
    take(from, len)
}

fn push_vector(into: &mut Vec<u8>, len_bytes: usize, content: &[u8]) {
    let len = content.len().to_be_bytes();
    into.extend(&len[len.len() - len_bytes..]);
    into.extend(content);
}

fn length(bytes: &[u8]) -> usize {
    bytes.iter().fold(0, |len, byte| len << 8 | usize::from(*byte))
}

/// What a client may change between its two ClientHellos, in 16 bytes. The cookie carries it, so that a
/// listener can rebuild the first one without having kept anything.
///
/// The lowest 16 bits are the length of the padding plus one, or 0 without padding. The others number the
/// permutation of the extensions, or are all set if there are too many for that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Layout(pub(crate) [u8; 16]);

impl Layout {
    /// `kinds` are the types of the extensions, in their order.
    fn new(kinds: &[u16], padding: Option<usize>) -> Self {
        let mut order = 0;
        if kinds.len() > MAX_ORDERED {
            order = UNKNOWN_ORDER;
        } else {
            for (at, kind) in kinds.iter().enumerate().rev() {
                let rank = kinds[at..].iter().filter(|later| *later < kind).count();
                order = order * (kinds.len() - at) as u128 + rank as u128;
            }
        }
        let padding = padding.map_or(0, |len| u16::try_from(len + 1).unwrap_or(u16::MAX));
        Self((order << 16 | u128::from(padding)).to_be_bytes())
    }

    /// Returns the layout with which a cookie begins.
    pub(crate) fn of_cookie(cookie: &[u8; 32]) -> Self {
        Self(std::array::from_fn(|at| cookie[at]))
    }

    fn padding(self) -> Option<usize> {
        let [.., high, low] = self.0;
        usize::from(u16::from_be_bytes([high, low])).checked_sub(1)
    }

    /// Returns the types in the order of this layout.
    fn order(self, mut kinds: Vec<u16>) -> Vec<u16> {
        let mut order = u128::from_be_bytes(self.0) >> 16;
        if order == UNKNOWN_ORDER {
            return kinds;
        }
        kinds.sort_unstable();
        let count = kinds.len();
        let next = |left: usize| {
            let rank = (order % left as u128) as usize;
            order /= left as u128;
            kinds.remove(rank)
        };
        (1..=count).rev().map(next).collect()
    }
}

/// Browsers send fewer than 20 extensions.
const MAX_EXTENSIONS: usize = 64;
const RECORD_HEADER_LEN: usize = 13;
const MESSAGE_HEADER_LEN: usize = 12;
/// The type of a record that carries handshake messages.
pub(crate) const HANDSHAKE: u8 = 22;
/// The first byte of the version in a record.
const MAJOR_VERSION: u8 = 0xfe;
/// The types of messages.
const CLIENT_HELLO: u8 = 1;
const SERVER_HELLO: u8 = 2;
const HELLO_VERIFY_REQUEST: u8 = 3;
/// The first byte of the cipher suites of version 1.3.
const SUITES_OF_1_3: u8 = 0x13;
/// The types of extensions (RFC 7685, section 3, and RFC 8446, section 4.2).
const PADDING: u16 = 21;
const COOKIE: u16 = 44;
/// 30! is less than 2 to the 112th.
const MAX_ORDERED: usize = 30;
const UNKNOWN_ORDER: u128 = u128::MAX >> 16;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the datagram of a ClientHello with a cookie in its old place, and these extensions.
    fn hello(cookie: &[u8], extensions: &[(u16, &[u8])]) -> Vec<u8> {
        let (mut body, mut list) = ([&[0xfe, 0xfd][..], &[7; 32]].concat(), Vec::new());
        push_vector(&mut body, 1, b"id");
        push_vector(&mut body, 1, cookie);
        push_vector(&mut body, 2, &[0x13, 0x01]);
        push_vector(&mut body, 1, &[0]);
        for (kind, content) in extensions {
            list.extend(kind.to_be_bytes());
            push_vector(&mut list, 2, content);
        }
        push_vector(&mut body, 2, &list);
        let mut message = vec![CLIENT_HELLO];
        push_vector(&mut message, 3, &body);
        let len = message[1..4].to_vec();
        message.splice(4..4, [0, 0, 0, 0, 0].into_iter().chain(len));
        let mut datagram = vec![HANDSHAKE, 0xfe, 0xfd, 0, 0, 0, 0, 0, 0, 0, 0];
        push_vector(&mut datagram, 2, &message);
        datagram
    }

    #[test]
    fn the_first_hello_is_found_in_the_second() {
        let cookie = [&[0, 32][..], &[9; 32]].concat();
        let (a, b, c) = ((51, &[1][..]), (43, &[2][..]), (10, &[3][..]));
        let (cookie, long, short) =
            ((COOKIE, &*cookie), (PADDING, &[0; 40][..]), (PADDING, &[0; 2][..]));
        for (first, second) in [
            (&[a, b, long][..], &[a, b, cookie, short][..]),
            (&[a, long, b], &[a, b, cookie]),
            (&[a, b], &[a, b, cookie, short]),
            (&[a, b, c], &[b, cookie, c, a]),
        ] {
            let (first, second) = (hello(&[], first), hello(&[], second));
            let layout = ClientHello::parse(&first).unwrap().layout();
            let parsed = ClientHello::parse(&second).unwrap();
            assert_eq!((parsed.random, parsed.cookie), ([7; 32], Some([9; 32])));
            assert_eq!(parsed.first(layout), first);
        }
    }

    #[test]
    fn a_cookie_of_dtls_1_2_is_a_field() {
        let second = hello(&[9; 32], &[(23, &[])]);
        let parsed = ClientHello::parse(&second).unwrap();
        assert_eq!(parsed.cookie, Some([9; 32]));
        assert_eq!(parsed.first(parsed.layout()), hello(&[], &[(23, &[])]));
    }

    #[test]
    fn truncated_hellos_are_none() {
        let datagram = hello(&[], &[(43, &[1]), (COOKIE, &[0, 1, 5])]);
        for len in 0..datagram.len() {
            assert!(ClientHello::parse(&datagram[..len]).is_none(), "{len} bytes");
        }
        assert_eq!(ClientHello::parse(&datagram).unwrap().cookie, None);
    }

    #[test]
    fn any_order_of_up_to_30_extensions_is_restored() {
        for count in 0..=MAX_ORDERED as u16 {
            let shuffled = (0..count).map(|kind| kind * 7 % 31).collect();
            for kinds in [(0..count).rev().collect::<Vec<_>>(), shuffled] {
                let repeated = kinds.iter().rev().copied().collect();
                assert_eq!(Layout::new(&kinds, Some(9)).order(repeated), kinds);
            }
        }
        let many: Vec<_> = (0..40).rev().collect();
        assert_eq!(Layout::new(&many, None).order(many.clone()), many);
    }
}
