//! Asks for what `init` needs.

use std::fmt::Display;
use std::io::{BufRead, Write};
use std::path::PathBuf;

use raft_server_operations::certificates::Host;
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::terminal::printable::printable;

use super::args::InitArgs;
use super::plan::{check_nodes, check_out};

/// A dialogue on a terminal.
pub(super) struct Questions<I, O> {
    pub(super) input: I,
    pub(super) output: O,
}

impl<I: BufRead, O: Write> Questions<I, O> {
    /// Asks for the nodes, the ports and the directory. The values in `args` are the defaults.
    pub(super) fn complete(&mut self, args: &mut InitArgs) -> Result<(), Failure> {
        args.nodes =
            self.ask("Host names or IP addresses of the nodes, usually three", "", |text| {
                let hosts = text.split([',', ' ']).filter(|host| !host.is_empty());
                let hosts: Vec<Host> = hosts.map(str::parse).collect::<Result<_, _>>()?;
                check_nodes(&hosts).map(|()| hosts)
            })?;
        let question =
            "HTTP port, without authentication: IP:PORT, a port at each node's address, or off";
        args.http = self.ask(question, &args.http.to_string(), str::parse)?;
        if !args.is_typed {
            let default = args.etcd_port.map_or_else(|| "off".to_owned(), |port| port.to_string());
            args.etcd_port =
                self.ask("Port for clients of etcd, usually 2379, or off", &default, |text| {
                    (text != "off")
                        .then(|| text.parse().map_err(|_| "write a port, or `off`"))
                        .transpose()
                })?;
        }
        args.out = self.ask("Directory to write", &args.out.to_string_lossy(), |text| {
            check_out(text.as_ref()).map(|()| PathBuf::from(text))
        })?;
        Ok(())
    }

    /// Repeats a question until the answer is valid.
    fn ask<T, E: Display>(
        &mut self,
        question: &str,
        default: &str,
        parse: impl Fn(&str) -> Result<T, E>,
    ) -> Result<T, Failure> {
        let shown = if default.is_empty() { String::new() } else { format!(" [{default}]") };
        loop {
            // Without a reader of the questions, the answers still count.
            let _ = write!(self.output, "{question}{shown}: ");
            let mut line = String::new();
            if !matches!(self.input.read_line(&mut line), Ok(1..)) {
                let _ = writeln!(self.output);
                return Err(Failure::new(
                    Exit::Failure,
                    "there is no answer, and nothing was written",
                ));
            }
            match parse(Some(line.trim()).filter(|line| !line.is_empty()).unwrap_or(default)) {
                Ok(value) => return Ok(value),
                Err(error) => drop(writeln!(self.output, "  {}", printable(&error.to_string()))),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::plan::tests::args;
    use super::*;

    #[test]
    fn wrong_answer_is_asked_again_and_an_empty_one_is_the_default() {
        let mut args = args("--out no-such-directory");
        let input = b"\na, a\na b,c\n\nyes\n2379\n\n".as_slice();
        let mut questions = Questions { input, output: Vec::new() };
        questions.complete(&mut args).unwrap();
        assert_eq!(args.nodes.iter().map(Host::to_string).collect::<Vec<_>>(), ["a", "b", "c"]);
        assert_eq!((args.http.port(), args.etcd_port.map(u16::from)), (Some(8080), Some(2379)));
        assert!(String::from_utf8(questions.output).unwrap().contains("a is named twice"));
        assert!(
            Questions { input: b"a\n".as_slice(), output: Vec::new() }.complete(&mut args).is_err()
        );
    }
}
