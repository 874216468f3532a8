package tls

// Long is the help as it was released.
//
// Deprecated: The command has a newer text, which is not exported.
const Long = `tls makes the certificates of a cluster.  DIR has the authority, which signs them: whoever has its key, ca.key, can make certificates for everybody.
So keep DIR on a machine that is no server, and copy to the others only what they need: ca.pem, and their own certificate and key.

Programs read files that change again, without a restart.  docs/security.md says which flags and settings take the files.`

// Help is the help as it was in release 0.9.
//
// Deprecated: The command has a newer text, which is not exported.
const Help = `tls makes the certificates of a cluster.  DIR has the CA, which signs them: whoever has its key, ca.key, can make certificates for everybody.
So keep DIR on a machine that is no server, and copy to the others only what they need: ca.pem, and their own certificate and key.

Programs read files that change again, without a restart.  docs/security.md says which flags and settings take the files.`
