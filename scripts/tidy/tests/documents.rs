//! Rules for the documents: links lead somewhere, files exist, commands parse.

use std::path::{Path, PathBuf};

use tidy::{SourceFile, code_in, commands_of, files, report, root};

fn documents() -> Vec<SourceFile> {
    files(&[".md"])
}

#[test]
fn links_lead_to_files_and_headings_that_exist() {
    let mut violations = Vec::new();
    for document in documents() {
        let path = root().join(&document.path);
        for (number, line) in document.text.lines().enumerate() {
            for link in line.split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
                if !link.contains("://") && !leads_somewhere(&path, link) {
                    violations.push(format!("{}:{}: {link}", document.path, number + 1));
                }
            }
        }
    }
    report("links that lead nowhere", &violations);
}

#[test]
fn table_of_features_names_tests_that_exist() {
    let directory = root().join("docs/reference");
    let page = std::fs::read_to_string(directory.join("features.md")).unwrap();
    let named =
        Vec::from_iter(page.lines().filter_map(|it| it.split_once("]: ")?.1.split_once(' ')));
    let is_missing = |(file, test): &&(&str, &str)| {
        let source = std::fs::read_to_string(directory.join(file)).unwrap_or_default();
        !source.contains(&format!("fn {}(", test.trim_matches('"')))
    };
    assert_eq!(named.len(), page.matches("][").count());
    report(
        "missing tests",
        &Vec::from_iter(named.iter().filter(is_missing).map(|it| it.1.to_owned())),
    );
}

fn leads_somewhere(document: &Path, link: &str) -> bool {
    let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if file.is_empty() {
        document.to_owned()
    } else {
        document.parent().expect("a file is in a directory").join(file)
    };
    if anchor.is_empty() {
        return target.exists();
    }
    let text = std::fs::read_to_string(target).unwrap_or_default();
    text.lines().filter(|line| line.starts_with('#')).any(|heading| slug(heading) == anchor)
}

/// The anchor of a heading.
fn slug(heading: &str) -> String {
    let words = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = words.chars().filter(|char| char.is_alphanumeric() || " -_".contains(*char));
    kept.map(|char| if char == ' ' { '-' } else { char }).collect()
}

/// The book's table of contents is made from these lists too.
#[test]
fn every_page_of_the_manual_is_in_an_index() {
    let pages = documents();
    let is_listed_in = |index: &SourceFile, page: &str| {
        let directory = index.path.trim_end_matches("README.md");
        page.strip_prefix(directory).is_some_and(|link| index.text.contains(&format!("]({link})")))
    };
    let indexes: Vec<_> = pages
        .iter()
        .filter(|page| page.path.starts_with("docs/") && page.path.ends_with("/README.md"))
        .collect();
    let violations: Vec<_> = pages
        .iter()
        .map(|page| page.path.clone())
        .filter(|page| page.starts_with("docs/") && page != "docs/README.md")
        .filter(|page| !indexes.iter().any(|index| is_listed_in(index, page)))
        .collect();
    report("pages that no index lists", &violations);
}

#[test]
fn paths_in_documents_exist() {
    let top: Vec<String> = std::fs::read_dir(root())
        .unwrap()
        .map(|entry| entry.unwrap())
        .filter(|entry| entry.path().is_dir())
        .map(|entry| entry.file_name().into_string().unwrap() + "/")
        .filter(|directory| directory != "target/") // what was built there differs
        .collect();
    let sources: Vec<PathBuf> =
        files(&[".rs"]).iter().map(|file| PathBuf::from(&file.path)).collect();
    let mut violations = Vec::new();
    for document in documents().iter().filter(|document| document.path != "CHANGELOG.md") {
        for code in code_in(document) {
            let is_path = code.text.contains('/')
                && !code.text.contains([' ', '<', '*', ':', '$'])
                && !code.text.starts_with('/');
            let exists = if top.iter().any(|directory| code.text.starts_with(directory.as_str())) {
                code.text.contains('{') || root().join(&code.text).exists()
            } else if document.path == "ARCHITECTURE.md" {
                is_module(&sources, &code.text)
            } else {
                true
            };
            if is_path && !exists {
                violations.push(code.to_string());
            }
        }
    }
    report("paths that do not exist", &violations);
}

/// Whether a path names a module: `role/leader/commit` in any crate, or `store/read/cached` in that of the server.
fn is_module(sources: &[PathBuf], path: &str) -> bool {
    let of_server = format!("raft-server/{}", path.replacen('/', "/src/", 1));
    let endings = [path, &of_server].map(|path| [format!("{path}.rs"), format!("{path}/mod.rs")]);
    sources.iter().any(|source| endings.as_flattened().iter().any(|end| source.ends_with(end)))
}

#[test]
fn commands_of_make_and_cargo_name_what_exists() {
    let makefile = std::fs::read_to_string(root().join("Makefile")).unwrap();
    let mut violations = Vec::new();
    for command in ["make", "cargo"].into_iter().flat_map(commands_of) {
        let words = command.words();
        let checked = match words[0].as_str() {
            "make" => check_make(&makefile, &words[1..]),
            _ => check_cargo(&words[1..]),
        };
        violations.extend(checked.err().map(|problem| format!("{command}: {problem}")));
    }
    report("commands that do not work", &violations);
}

fn check_make(makefile: &str, arguments: &[String]) -> Result<(), String> {
    for target in arguments.iter().filter(|argument| !argument.contains('=')) {
        let rule = format!("{target}:");
        if !makefile.lines().any(|line| line.starts_with(&rule)) {
            return Err(format!("no target {target}"));
        }
    }
    Ok(())
}

/// Packages, examples and binaries that are named exist.
fn check_cargo(arguments: &[String]) -> Result<(), String> {
    let arguments = arguments.split(|argument| argument == "--").next().unwrap_or_default();
    // These two commands also take a dependency.
    if let ["build" | "clean", "-p", name] =
        Vec::from_iter(arguments.iter().map(String::as_str))[..]
        && std::fs::read_to_string(root().join("Cargo.lock"))
            .unwrap()
            .contains(&format!("name = \"{name}\"\n"))
    {
        return Ok(());
    }
    let named = |flag: &str| {
        let position = arguments.iter().position(|argument| argument == flag)?;
        arguments.get(position + 1).cloned()
    };
    let package =
        named("-p").map(|name| directory_of(&name).ok_or_else(|| format!("no package {name}")));
    let package = package.transpose()?;
    if let Some(example) = named("--example") {
        let file = format!("examples/{example}.rs");
        let package = package.as_ref().ok_or("an example without its package")?;
        if !package.join(file).exists() {
            return Err(format!("no example {example}"));
        }
    }
    if let Some(binary) = named("--bin") {
        let package = package.as_ref().ok_or("a binary without its package")?;
        let manifest = std::fs::read_to_string(package.join("Cargo.toml")).unwrap();
        if !manifest.contains(&format!("name = \"{binary}\"")) {
            return Err(format!("no binary {binary}"));
        }
    }
    Ok(())
}

/// The directory of a package, which may have another name than the package.
fn directory_of(package: &str) -> Option<PathBuf> {
    let manifest = files(&["Cargo.toml"]).into_iter().find(|file| {
        let table: toml::Table = file.text.parse().expect("a manifest is TOML");
        table.get("package").and_then(|section| section.get("name")?.as_str()) == Some(package)
    })?;
    root().join(manifest.path).parent().map(Path::to_owned)
}

#[test]
fn packages_are_found_by_their_names() {
    assert_eq!(directory_of("tidy"), Some(root().join("scripts/tidy")));
    assert_eq!(directory_of("scripts"), None);
}

#[test]
fn dependency_can_be_built_but_not_tested() {
    let check = |command: &str| check_cargo(&Vec::from_iter(command.split(' ').map(Into::into)));
    assert!(check("build -p librocksdb-sys").is_ok());
    assert!(check("build -p librocksdb").is_err());
    assert!(check("test -p librocksdb-sys").is_err());
}

#[test]
fn mistyped_target_is_found() {
    assert!(check_make("test: build\n", &["test".to_owned()]).is_ok());
    assert!(check_make("test: build\n", &["tset".to_owned()]).is_err());
}
