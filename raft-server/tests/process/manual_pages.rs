//! Manual pages and completions, which the program makes from its command line.

use std::fs;

use super::program::{BINARY, Finished, command_of, finish, program};

fn run(arguments: &[&str]) -> Finished {
    finish(program(arguments).env("RAFT_SERVER_TLS_KEY", "private"))
}

#[test]
fn every_command_has_a_page_with_its_flags_and_variables() {
    let directory = tempfile::tempdir().unwrap();
    let pages = directory.path().join("man1");
    run(&["manual-pages", pages.to_str().unwrap()]).success();
    let page = |name: &str| fs::read_to_string(pages.join(format!("{name}.1"))).unwrap();

    let help = run(&["--help"]).stdout;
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
    run(&["manual-pages", path]).expect_error(1, &[path]);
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
        let output = finish(&mut command_of("bash", &["-c", &script, BINARY]));
        assert_eq!(output.stdout, expected, "{output:?}");
    }
}
