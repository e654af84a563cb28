package backup

import "fmt"

// oldTables are created under random settings of the session, and under older defaults. A table needs only those
// before it.
var oldTables = []string{"words", "docs", "forms"}

// createOld returns the statements that create and fill oldTables. They need foreign_key_checks = 0.
func (c *randomSchema) createOld() []string {
	columns, oldest := "", "REDUNDANT"
	for i := range c.IntN(2) * 50 { // too many for innodb_strict_mode
		columns += fmt.Sprintf(", c%d CHAR(50) CHARSET utf32", i)
		oldest = "COMPACT" // REDUNDANT has no room for a row, even if these are NULL
	}
	const usual = "innodb_ft_enable_stopword = ON"
	stopwords := c.oneOf(usual, "innodb_ft_enable_stopword = OFF", "innodb_ft_user_stopword_table = @words")
	c.ownStopwords = stopwords != usual
	return []string{
		"SET GLOBAL innodb_default_row_format = " + c.oneOf("DYNAMIC", "COMPACT", oldest),
		"SET innodb_strict_mode = OFF, explicit_defaults_for_timestamp = " + c.oneOf("ON", "OFF") + ", sql_mode = " +
			c.oneOf("''", "'ANSI'", "'ALLOW_INVALID_DATES'") + " /*!80400 , restrict_fk_on_non_standard_key = OFF */",
		"CREATE TABLE words (value VARCHAR(9))", "INSERT INTO words VALUES ('band')",
		"SELECT NAME INTO @words FROM /*!80000 information_schema.INNODB_TABLES */ " +
			"/*M! information_schema.INNODB_SYS_TABLES */ WHERE NAME LIKE '%/words' ORDER BY TABLE_ID DESC LIMIT 1",
		"SET " + stopwords,
		"CREATE TABLE docs (n INT NOT NULL, t TEXT, FULLTEXT (t), " + c.oneOf("PRIMARY KEY", "KEY") + " (n))",
		"INSERT INTO docs VALUES (1, 'the who'), (2, 'a band'), (3, 'about music')",
		"CREATE TABLE forms (n INT, at TIMESTAMP, day DATE DEFAULT '0000-00-00', r REAL, s CHAR(9) DEFAULT 'é'" +
			columns + ", FOREIGN KEY (n) REFERENCES docs (n)) CHARSET " + c.oneOf("latin1", "utf8mb3"),
		"INSERT INTO forms (n, r) VALUES (1, 1e0 / 3)",
		"SET innodb_strict_mode = DEFAULT, explicit_defaults_for_timestamp = DEFAULT, sql_mode = DEFAULT, " + usual +
			", innodb_ft_user_stopword_table = DEFAULT, GLOBAL innodb_default_row_format = DEFAULT",
	}
}

// search finds different rows with each choice of stopwords.
const search = "SELECT n FROM docs WHERE MATCH (t) AGAINST ('who band about' IN BOOLEAN MODE) ORDER BY n"
