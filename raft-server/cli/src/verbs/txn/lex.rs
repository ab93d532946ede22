//! Splits a transaction into tokens.

use std::ffi::OsString;
use std::fmt;
use std::os::unix::ffi::{OsStrExt, OsStringExt};

use bytes::Bytes;

/// A token and its position.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Token {
    pub(super) kind: TokenKind,
    /// The offset of its first byte in the text.
    pub(super) at: usize,
    /// The argument that begins with it, if the transaction consists of several.
    pub(super) argument: Option<Argument>,
}

/// One of several arguments of a command. Where the syntax has a key or a value, that is the argument as it
/// is: what a variable holds is never parsed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Argument {
    pub(super) bytes: Bytes,
    /// The number of its tokens.
    pub(super) token_count: usize,
}

/// The kind of a token.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum TokenKind {
    /// A word without quotes, which may be a keyword.
    Word(String),
    /// Quoted text, which is never a keyword.
    Quoted(Bytes),
    /// One of `( ) = != < >`.
    Sign(&'static str),
    /// A `;` or a line break.
    Separator,
    /// The rest of an argument that is no syntax: an error unless the argument is a key or a value.
    Invalid(SyntaxError),
}

/// A syntax error and its position.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(super) struct SyntaxError {
    message: String,
    line: usize,
    column: usize,
    shown: String,
}

impl SyntaxError {
    pub(super) fn new(text: &str, at: usize, message: impl Into<String>) -> Self {
        let before = &text[..at];
        let start = before.rfind('\n').map_or(0, |end| end + 1);
        let shown = text[start..].lines().next().unwrap_or_default().to_owned();
        Self {
            message: message.into(),
            line: before.matches('\n').count() + 1,
            column: text[start..at].chars().count() + 1,
            shown,
        }
    }
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { message, line, column, shown } = self;
        writeln!(f, "line {line}, column {column}: {message}")?;
        writeln!(f, "  {shown}")?;
        write!(f, "  {:>column$}", "^")
    }
}

/// Splits a text into tokens.
pub(super) fn lex(text: &str) -> Result<Vec<Token>, SyntaxError> {
    let mut tokens = Vec::new();
    Lexer { text, at: 0, end: text.len() }.read(&mut tokens)?;
    Ok(tokens)
}

/// Splits each of several arguments into tokens. Returns the text that errors show, too.
pub(super) fn lex_arguments(arguments: Vec<OsString>) -> (String, Vec<Token>) {
    let shown: Vec<_> =
        arguments.iter().map(|argument| argument.to_string_lossy().into_owned()).collect();
    let text = shown.join(" ");
    let mut tokens = Vec::new();
    let mut at = 0;
    for (argument, shown) in arguments.into_iter().zip(shown) {
        let (first, end) = (tokens.len(), at + shown.len());
        let lexed = if argument.as_bytes() == shown.as_bytes() {
            Lexer { text: &text, at, end }.read(&mut tokens)
        } else {
            Err(SyntaxError::new(&text, at, "this is not UTF-8, as only keys and values may be"))
        };
        if let Err(error) = lexed {
            tokens.push(Token { kind: TokenKind::Invalid(error), at, argument: None });
        } else if tokens.len() == first {
            // Blanks or a comment.
            tokens.push(Token { kind: TokenKind::Separator, at, argument: None });
        }
        let token_count = tokens.len() - first;
        tokens[first].argument =
            Some(Argument { bytes: Bytes::from(argument.into_vec()), token_count });
        at = end + 1;
    }
    (text, tokens)
}

/// Reads the tokens of a part of a text.
struct Lexer<'a> {
    text: &'a str,
    at: usize,
    end: usize,
}

const SIGNS: [&str; 6] = ["!=", "=", "<", ">", "(", ")"];

impl<'a> Lexer<'a> {
    /// Appends the tokens up to the end of the part, or up to an error.
    fn read(mut self, tokens: &mut Vec<Token>) -> Result<(), SyntaxError> {
        while let Some(token) = self.token()? {
            tokens.push(token);
        }
        Ok(())
    }

    fn token(&mut self) -> Result<Option<Token>, SyntaxError> {
        self.skip();
        let at = self.at;
        let Some(next) = self.peek() else { return Ok(None) };
        let kind = match next {
            ';' | '\n' => {
                self.at += 1;
                TokenKind::Separator
            }
            '\'' => self.plain_quoted()?,
            '"' => self.escaped_quoted()?,
            _ => match SIGNS.into_iter().find(|sign| self.rest().starts_with(sign)) {
                Some(sign) => {
                    self.at += sign.len();
                    TokenKind::Sign(sign)
                }
                None => self.word()?,
            },
        };
        // It would cut off the rest of a URL or a colour without a word.
        if matches!(kind, TokenKind::Word(_) | TokenKind::Quoted(_)) && self.peek() == Some('#') {
            let message =
                "quote keys and values that contain `#`; a comment needs a blank before it";
            return Err(self.error(self.at, message));
        }
        Ok(Some(Token { kind, at, argument: None }))
    }

    fn rest(&self) -> &'a str {
        &self.text[self.at..self.end]
    }

    fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    /// Skips blanks and comments, up to a line break.
    fn skip(&mut self) {
        let rest = self.rest();
        self.at += rest.len() - rest.trim_start_matches(is_blank).len();
        if self.peek() == Some('#') {
            let rest = self.rest();
            self.at += rest.find('\n').unwrap_or(rest.len());
        }
    }

    fn word(&mut self) -> Result<TokenKind, SyntaxError> {
        let rest = self.rest();
        let ends = |c: char| c == '\n' || is_blank(c) || "()=!<>;#'\"".contains(c);
        let word = &rest[..rest.find(ends).unwrap_or(rest.len())];
        if word.is_empty() {
            return Err(self.error(self.at, "unexpected `!`: the relations are = != < >"));
        }
        // Whether it separates words or belongs to a key cannot be seen.
        if let Some((offset, c)) = word.char_indices().find(|(_, c)| c.is_whitespace()) {
            let code = u32::from(c);
            let message =
                format!("U+{code:04X} looks like a blank: type a blank, or quote the text");
            return Err(self.error(self.at + offset, &message));
        }
        self.at += word.len();
        Ok(TokenKind::Word(word.to_owned()))
    }

    fn plain_quoted(&mut self) -> Result<TokenKind, SyntaxError> {
        let start = self.at;
        let inside = &self.rest()[1..];
        let Some(length) = inside.find('\'') else {
            return Err(self.error(start, "this quote is not closed"));
        };
        self.at = start + length + 2;
        Ok(TokenKind::Quoted(Bytes::copy_from_slice(&inside.as_bytes()[..length])))
    }

    fn escaped_quoted(&mut self) -> Result<TokenKind, SyntaxError> {
        let start = self.at;
        let mut bytes = Vec::new();
        self.at += 1;
        loop {
            let at = self.at;
            let Some(next) = self.peek() else {
                return Err(self.error(start, "this quote is not closed"));
            };
            self.at += next.len_utf8();
            match next {
                '"' => return Ok(TokenKind::Quoted(bytes.into())),
                '\\' => bytes.push(self.escape(at)?),
                _ => bytes.extend_from_slice(next.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
    }

    /// The byte that an escape stands for; the text continues after the backslash.
    fn escape(&mut self, at: usize) -> Result<u8, SyntaxError> {
        let (byte, length) = match self.rest().as_bytes() {
            [b'n', ..] => (b'\n', 1),
            [b't', ..] => (b'\t', 1),
            [b'r', ..] => (b'\r', 1),
            [sign @ (b'\\' | b'"' | b'\''), ..] => (*sign, 1),
            [b'x', high, low, ..] => {
                let digit = |digit: u8| char::from(digit).to_digit(16);
                let value = digit(*high).zip(digit(*low)).map(|(high, low)| high * 16 + low);
                let Some(byte) = value.and_then(|value| u8::try_from(value).ok()) else {
                    return Err(self.error(at, "two hexadecimal digits must follow \\x"));
                };
                (byte, 3)
            }
            _ => return Err(self.error(at, "the escapes are \\n \\t \\r \\\\ \\\" \\' and \\x00")),
        };
        self.at += length;
        Ok(byte)
    }

    fn error(&self, at: usize, message: &str) -> SyntaxError {
        SyntaxError::new(self.text, at, message)
    }
}

/// Whether a character separates words.
const fn is_blank(c: char) -> bool {
    matches!(c, ' ' | '\t' | '\r' | '\u{b}' | '\u{c}')
}
