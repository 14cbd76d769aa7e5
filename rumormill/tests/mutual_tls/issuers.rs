//! Certificates in the forms that cert-manager and SPIRE issue, made by OpenSSL.

use std::process::Command;

use rumormill_testkit::skip;

use super::{builder, join_and_call, listening, paths, schemes};

/// Makes a root, an intermediate authority, and a folder with the three files for each kind of node.
const SCRIPT: &str = r#"
umask 077
openssl req -x509 -newkey rsa:2048 -nodes -keyout root.key -subj /CN=root -out root.pem
sign() {
    printf '%s\n' "$4" > extensions
    openssl req -new -key "$2" -subj "$3" |
        openssl x509 -req -CA "$1.pem" -CAkey "$1.key" -CAcreateserial -extfile extensions
}
openssl ecparam -genkey -noout -name secp384r1 -out intermediate.key
sign root intermediate.key /O=SPIFFE 'basicConstraints=critical,CA:true
keyUsage=critical,keyCertSign,cRLSign
subjectAltName=URI:spiffe://example.com' > intermediate.pem
node() {
    mkdir "$1"
    cat > "$1/key.pem"
    grep -q "BEGIN $2 KEY" "$1/key.pem"
    cp root.pem "$1/ca.pem"
    sign intermediate "$1/key.pem" "$3" "basicConstraints=critical,CA:false
$4" | cat - intermediate.pem > "$1/cert.pem"
}
# cert-manager's defaults: PKCS #1, no subject, no extended key usage.
openssl genrsa -traditional 2048 | node rsa 'RSA PRIVATE' / 'keyUsage=critical,digitalSignature,keyEncipherment
subjectAltName=critical,DNS:*.orders.shop.svc'
openssl ecparam -genkey -noout -name prime256v1 | node sec1 'EC PRIVATE' / 'extendedKeyUsage=serverAuth,clientAuth
subjectAltName=critical,DNS:db-1.orders.shop.svc'
openssl genpkey -algorithm ed25519 | node ed25519 PRIVATE / 'subjectAltName=critical,DNS:db-2.orders.shop.svc'
openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 | node svid PRIVATE /C=US/O=SPIRE 'keyUsage=critical,digitalSignature,keyEncipherment,keyAgreement
extendedKeyUsage=serverAuth,clientAuth
subjectAltName=URI:spiffe://example.com/ns/shop/sa/orders'
"#;

#[tokio::test]
async fn nodes_with_each_kind_of_key_and_name_form_a_cluster() {
    if Command::new("openssl").args(["genrsa", "-traditional", "-help"]).output().is_err() {
        return skip("there is no openssl");
    }
    let folder = tempfile::tempdir().unwrap();
    let made = Command::new("sh").args(["-ec", SCRIPT]).current_dir(&folder).output().unwrap();
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let with = |kind: &str, names: &[&str]| {
        builder().mutual_tls(paths(&folder.path().join(kind)), names).set("tls.required", true)
    };
    let names = ["*.orders.shop.svc", "spiffe://example.com/ns/shop/*"];
    let kinds = ["rsa", "sec1", "ed25519", "svid", "rsa"];
    for scheme in schemes() {
        for [listener, dialer] in kinds.array_windows() {
            let node = listening(with(listener, &names), scheme).await;
            join_and_call(with(dialer, &names), &node).await.unwrap();
        }
        let node = listening(with("svid", &[]), scheme).await;
        join_and_call(with("svid", &[]), &node).await.unwrap();
        join_and_call(with("svid", &["spiffe://example.com/ns/mail/*"]), &node).await.unwrap_err();
    }
}
