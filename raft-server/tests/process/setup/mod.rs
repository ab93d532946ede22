//! Clusters that `init` and `cert` have set up, and `check` compares.

mod authorities;
mod cert;
mod directory;
mod init;
mod install_script;
mod own_pki;
mod revocations;
mod rights;
