package table

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"kingbus/internal/mysql/instance"
	"kingbus/internal/mysql/lexer"
	"kingbus/internal/mysql/wire"
	"kingbus/internal/recovery/restore"
)

// tokenVariables decide which words a FULLTEXT index has. Only a restart changes them.
var tokenVariables = map[string][]string{
	"InnoDB": {"innodb_ft_min_token_size", "innodb_ft_max_token_size", "ngram_token_size"},
	"MyISAM": {"ft_min_word_len", "ft_max_word_len", "ft_stopword_file"},
	"Aria":   {"ft_min_word_len", "ft_max_word_len", "ft_stopword_file"},
}

func (p *Plan) doubtWords(t *Table, format string, args ...any) {
	p.doubt("fulltext", "a FULLTEXT index of %s may find other rows, because %s", t.to, fmt.Sprintf(format, args...))
}

// keepWords lets the FULLTEXT indexes of a table have the words of the original. had has the variables of the
// restored server. InnoDB takes the stopwords from the session that builds the table, and stores that choice.
func (p *Plan) keepWords(old, now *session, t *Table, had map[string]string) {
	for _, name := range tokenVariables[t.definition.Engine] {
		if had[name] != p.defaults[name] {
			p.doubtWords(t, "the source has %s = %s instead of %s", name, p.defaults[name], had[name])
		}
	}
	if t.definition.Engine != "InnoDB" || old.err != nil {
		return
	}
	s := *old
	config := s.fulltextConfig(t.from)
	use, list := config["use_stopword"], config["stopword_table_name"]
	switch {
	case s.err != nil && !wire.Alive(s.err):
		old.err = s.err
	case use == "":
		p.doubtWords(t, "its stopwords are unknown: %v", cmp.Or(s.err, errors.New("InnoDB shows none")))
	case instance.IsOn(use) != instance.IsOn(p.defaults["innodb_ft_enable_stopword"]):
		t.settings = append(t.settings, setting{"innodb_ft_enable_stopword", use})
	}
	if instance.IsOn(use) {
		p.keepStopwords(old, now, t, list)
	}
	if len(t.settings) > 0 {
		v := t.settings[len(t.settings)-1]
		p.doubt("fulltext", "on replicas, a FULLTEXT index of %s gets their default stopwords, because the binlog "+
			"lacks %s = %s. Set that there, %s", t.to, v.name, v.value, restore.RebuildFulltext)
	} else if p.request.Donor != "" {
		// This is no doubt, because the index is as the backup has it, and nothing points to other stopwords.
		p.warn("a FULLTEXT index of %s gets the stopwords of %s, where the backup was made. If a session at the "+
			"source had built it with its own, set them, %s", t.to, p.request.Donor, restore.RebuildFulltext)
	}
}

// keepStopwords chooses the table with the stopwords. list is its name in InnoDB, or "" for the built-in words.
func (p *Plan) keepStopwords(old, now *session, t *Table, list string) {
	usual := cmp.Or(p.defaults["innodb_ft_user_stopword_table"], p.defaults["innodb_ft_server_stopword_table"])
	if list == "" {
		if usual != "" {
			p.doubtWords(t, "it gets the stopwords in %s instead of the built-in ones", usual)
		}
		return
	}
	was, is := *old, *now
	name := was.fromInnoDB(list)
	if i := slices.IndexFunc(p.Tables, func(o *Table) bool { return o != t && o.to == name }); i >= 0 {
		p.Tables[i].first, t.late = true, true
	} else {
		const set = "SET SESSION innodb_ft_user_stopword_table = "
		is.exec(set+instance.Literal(list), set+"DEFAULT")
		if is.err != nil {
			p.doubtWords(t, "the source refuses its stopwords: %v. Restore that table first", is.err)
			return
		}
		words := "SELECT HEX(value) FROM " + name.Quoted() + " ORDER BY 1"
		if fmt.Sprint(was.rows(words)) != fmt.Sprint(is.rows(words)) || cmp.Or(was.err, is.err) != nil {
			p.doubtWords(t, "its stopwords in %s may have changed", list)
		}
	}
	if list != usual {
		t.settings = append(t.settings, setting{"innodb_ft_user_stopword_table", instance.Literal(list)})
	}
}

// encoded matches the characters that InnoDB's names have in the character set of file names.
var encoded = regexp.MustCompile(`\W`)

// fulltextConfig returns what InnoDB stores with a table. It sets a global variable of the restored server.
func (s *session) fulltextConfig(n lexer.TableName) map[string]string {
	encode := func(part string) string {
		if s.c.MariaDB() {
			return s.row("SELECT BINARY CONVERT(" + instance.Literal(part) + " USING filename) AS n")["n"]
		}
		// MySQL lacks that conversion, but accepts the long form of each character.
		return encoded.ReplaceAllStringFunc(part, func(c string) string { return fmt.Sprintf("@%04x", []rune(c)[0]) })
	}
	s.run("SET GLOBAL innodb_ft_aux_table = " + instance.Literal(encode(n.Schema)+"/"+encode(n.Table)))
	config := map[string]string{}
	for _, row := range s.rows("SELECT * FROM information_schema.INNODB_FT_CONFIG") {
		config[row["KEY"]] = row["VALUE"]
	}
	s.run("SET GLOBAL innodb_ft_aux_table = DEFAULT")
	return config
}

// fromInnoDB decodes InnoDB's name of a table. MySQL can do that only for a table with its own tablespace.
func (s *session) fromInnoDB(name string) lexer.TableName {
	switch {
	case !strings.Contains(name, "@"):
	case s.c.MariaDB():
		name = s.row("SELECT CONVERT(BINARY " + instance.Literal(strings.Replace(name, "/", "@002f", 1)) +
			" USING filename) AS n")["n"]
	default:
		name = s.row("SELECT s.NAME AS n FROM information_schema.INNODB_TABLES t JOIN " +
			"information_schema.INNODB_TABLESPACES_BRIEF s USING (SPACE) WHERE t.NAME = " + instance.Literal(name))["n"]
	}
	database, table, _ := strings.Cut(name, "/")
	return lexer.TableName{Schema: database, Table: table}
}
