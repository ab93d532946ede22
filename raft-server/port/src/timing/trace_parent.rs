//! The header `traceparent` of W3C Trace Context.

/// The span of a client that a request belongs to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TraceParent {
    /// The id of the trace; not zero.
    pub trace: u128,
    /// The id of the span; not zero.
    pub span: u64,
    /// Whether the client records this trace.
    pub is_sampled: bool,
}

impl TraceParent {
    /// Reads the value of the header. A request with an invalid one is served as one without.
    #[must_use]
    pub fn parse(value: &[u8]) -> Option<Self> {
        let mut fields = std::str::from_utf8(value).ok()?.split('-');
        let mut number = |digits: usize| {
            let is_hex = |field: &&str| field.bytes().all(|digit| digit.is_ascii_hexdigit());
            let field = fields.next().filter(|field| field.len() == digits).filter(is_hex)?;
            u128::from_str_radix(field, 16).ok()
        };
        let (version, trace, span, flags) = (number(2)?, number(32)?, number(16)?, number(2)?);
        // Later versions may have more fields.
        let is_complete = version != 0 || fields.next().is_none();
        let parent = Self { trace, span: u64::try_from(span).ok()?, is_sampled: flags & 1 == 1 };
        (is_complete && version != 0xff && trace != 0 && span != 0).then_some(parent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_valid_headers_name_a_parent() {
        let parse = |text: String| TraceParent::parse(text.as_bytes());
        let (trace, span) = (format!("{:032x}", 0xabc), format!("{:016x}", 7));
        let parent = TraceParent { trace: 0xabc, span: 7, is_sampled: true };
        assert_eq!(parse(format!("00-{trace}-{span}-01")), Some(parent));
        assert_eq!(parse(format!("01-{trace}-{span}-03-more")), Some(parent));
        let unsampled = TraceParent { is_sampled: false, ..parent };
        assert_eq!(parse(format!("00-{trace}-{span}-00")), Some(unsampled));
        for invalid in [
            String::new(),
            format!("00-{trace}-{span}"),
            format!("00-{trace}-{span}-01-more"),
            format!("ff-{trace}-{span}-01"),
            format!("00-{trace}-{:016x}-01", 0),
            format!("00-{trace}-+{}-01", &span[1..]),
            format!("00-abc-{span}-01"),
        ] {
            assert_eq!(parse(invalid.clone()), None, "{invalid}");
        }
    }
}
