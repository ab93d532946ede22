//! Compiles the interface definitions in `proto` to Rust, with their JSON form.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=proto");
    // They import etcd.proto, a link to the file of raft-server-etcd-client. The types of that crate are used for it.
    let names = ["store.proto", "follow.proto", "released.proto"];
    let files = protox::compile(names, ["proto"])?;
    let mut json = pbjson_build::Builder::new();
    for file in &files.file {
        json.register_file_descriptor(file.clone());
    }
    let served = [".follow.StateRequest", ".follow.State", ".follow.Part"];
    json.ignore_unknown_fields().preserve_proto_field_names().build(&served)?;
    prost_build::Config::new().bytes(["."]).compile_fds(files)?;
    Ok(())
}
