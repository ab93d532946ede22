//! `raft-server manual-pages`: a page for `man` of each command, made from the definition of the command line.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Args, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use raft_server_operations::process::exit::{Exit, Failure};
use raft_server_operations::terminal::stderr::lines;
use raft_server_protocol::program_name::PROGRAM;

const SOURCE: &str = concat!("raft-server ", env!("CARGO_PKG_VERSION"));
const SEE_ALSO: &str = "raft-server(1). The packages have the manual in share/doc/raft-server, below /usr or \
                        /usr/local: begin with docs/operating/setup.md.";

/// The arguments of `manual-pages`.
#[derive(Args, Debug)]
pub(crate) struct ManualPagesArgs {
    /// Where to write them, such as /usr/local/share/man/man1; earlier pages are replaced
    directory: PathBuf,
}

/// Writes the pages of `program` and of all its commands.
pub(crate) fn run(args: &ManualPagesArgs, program: Command) -> Result<(), Failure> {
    let mut program = program.disable_help_subcommand(true);
    program.build();
    let directory = args.directory.display();
    let count = fs::create_dir_all(&args.directory)
        .and_then(|()| write_all(&program, &args.directory))
        .map_err(|error| {
            Failure::new(Exit::Failure, format!("cannot write pages to {directory}: {error}"))
        })?;
    lines(format_args!("{count} manual pages written to {directory}"));
    Ok(())
}

/// Returns the number of pages.
fn write_all(command: &Command, directory: &Path) -> io::Result<usize> {
    let page = Man::new(command.clone()).source(SOURCE).manual(format!("{PROGRAM} manual"));
    // An empty date would move the other fields of the title.
    let page = page.date("\"\"");
    let mut text = Vec::new();
    render(&page, command, &mut text)?;
    fs::write(directory.join(page.get_filename()), text)?;
    let shown = command.get_subcommands().filter(|command| !command.is_hide_set());
    shown.map(|command| write_all(command, directory)).chain([Ok(1)]).sum()
}

fn render(page: &Man, command: &Command, text: &mut impl Write) -> io::Result<()> {
    page.render_title(text)?;
    page.render_name_section(text)?;
    page.render_synopsis_section(text)?;
    page.render_description_section(text)?;
    page.render_options_section(text)?;
    if command.has_subcommands() {
        page.render_subcommands_section(text)?;
    }
    let mut end = Roff::new();
    if let Some(notes) = command.get_after_long_help().or_else(|| command.get_after_help()) {
        // These are tables and examples, whose lines must not be joined.
        end.control("SH", ["NOTES"]).control("nf", []);
        end.text([roman(notes.to_string())]).control("fi", []);
    }
    end.control("SH", ["SEE ALSO"]).text([roman(PROGRAM.named_in(SEE_ALSO))]).to_writer(text)
}
