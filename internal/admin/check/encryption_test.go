package check

import (
	"strings"
	"testing"

	"kingbus/internal/raftlog/cluster"
	"kingbus/internal/storage/archive/upload"
)

func TestEncryption(t *testing.T) {
	const plain = "node_not_encrypted archive_not_encrypted"
	flawed := Encryption{
		Node: "n2", PlainBytes: 1, PasswordFiles: []string{"a.pw"}, DerivedPassword: true, KeyBesideData: true,
		Error: "x", ExposedArchiveKey: "archive.key",
	}
	for _, tc := range []struct {
		variable        string
		tables, archive bool
		nodes           []Encryption
		want            string
	}{
		{},
		{variable: "binlog_encryption", want: plain},
		{variable: "encrypt_binlog", want: plain},
		{tables: true, want: plain},
		{nodes: []Encryption{{Node: "n1"}}, want: plain},
		{tables: true, archive: true, nodes: []Encryption{{Node: "n1"}, {Node: "n2"}}},
		{
			archive: true, nodes: []Encryption{{Node: "n1"}, flawed},
			want: "derived_password data_key_fails data_key_beside_data archive_key_beside_data plain_data " +
				"password_file",
		},
	} {
		c := Cluster{Encryption: tc.nodes, Archive: &upload.Status{Node: "n1", Encrypted: tc.archive}}
		c.Servers.EncryptedTables, c.Servers.Source.State.Variables = tc.tables, map[string]string{tc.variable: "ON"}
		for _, name := range []string{"n1", "n2", "down"} {
			c.Members = append(c.Members, cluster.MemberStatus{Member: cluster.Member{Name: name}, Up: name != "down"})
		}
		var f findings
		f.encryption(c)
		var got []string
		for _, w := range f.warnings {
			got = append(got, w.ID)
		}
		if strings.Join(got, " ") != tc.want {
			t.Errorf("%+v: got %q", tc, got)
		}
	}
}
