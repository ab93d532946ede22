//! Manual pages and completions, which the program makes from its command line.

use std::fs;
use std::process::{Command, Output};

use super::cluster::BINARY;

fn run(arguments: &[&str]) -> Output {
    Command::new(BINARY).args(arguments).env("RAFT_SERVER_TLS_KEY", "private").output().unwrap()
}

#[test]
fn every_command_has_a_page_with_its_flags_and_variables() {
    let directory = tempfile::tempdir().unwrap();
    let pages = directory.path().join("man1");
    assert!(run(&["manual-pages", pages.to_str().unwrap()]).status.success());
    let page = |name: &str| fs::read_to_string(pages.join(format!("{name}.1"))).unwrap();

    let help = String::from_utf8(run(&["--help"]).stdout).unwrap();
    let listed = help.lines().skip_while(|line| *line != "Commands:").skip(1);
    let listed = listed.take_while(|line| !line.is_empty()).filter(|line| !line.starts_with("   "));
    let commands: Vec<&str> = listed.filter_map(|line| line.split_whitespace().next()).collect();
    assert!(commands.contains(&"serve"), "{help}");
    for command in commands.into_iter().filter(|command| *command != "help") {
        assert!(page(&format!("raft-server-{command}")).contains(".SH SYNOPSIS"));
    }
    assert!(page("raft-server-snapshot-save").contains("raft\\-server snapshot save"));
    assert!(page("raft-server").contains(".nf\nExit codes"), "the table keeps its lines");
    let serve = page("raft-server-serve");
    assert!(serve.contains("\\-\\-tls\\-key"), "{serve}");
    assert_eq!(serve.matches("RAFT_SERVER_TLS_KEY").count(), 1, "{serve}");
    assert!(!serve.contains("=private"), "values of the environment stay out: {serve}");
}

#[test]
fn directory_that_cannot_be_written_is_named() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    let output = run(&["manual-pages", path]);
    assert_eq!(output.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&output.stderr).contains(path));
}

#[test]
fn bash_completes_commands_and_flags() {
    let cases = [
        ("snapshot sa", "save\n"),
        ("serve --boot", "--bootstrap\n"),
        ("compact-log --endp", "--endpoints\n"),
    ];
    for (words, expected) in cases {
        let script = format!(
            "source <(\"$0\" completions bash); COMP_WORDS=(raft-server {words}); COMP_CWORD=2
             function=$(complete -p raft-server | sed 's/.*-F \\([^ ]*\\).*/\\1/')
             $function raft-server \"${{COMP_WORDS[2]}}\" \"${{COMP_WORDS[1]}}\"; echo \"${{COMPREPLY[@]}}\""
        );
        let output = Command::new("bash").args(["-c", &script, BINARY]).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout), expected, "{output:?}");
    }
}
