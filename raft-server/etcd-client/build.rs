//! Compiles `proto/etcd.proto` to Rust, with the JSON form of its messages.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=proto");
    let files = protox::compile(["etcd.proto"], ["proto"])?;
    let mut json = pbjson_build::Builder::new();
    json.register_file_descriptor(files.file[0].clone());
    json.ignore_unknown_fields().preserve_proto_field_names().build(&[".etcd"])?;
    prost_build::Config::new().bytes(["."]).compile_fds(files)?;
    Ok(())
}
