-- before
CREATE TABLE `dbversion` (`mandatory` integer DEFAULT '0' NOT NULL, `optional` integer DEFAULT '0' NOT NULL) ENGINE=InnoDB
CREATE TABLE `items` (`itemid` bigint unsigned NOT NULL, `name` varchar(255) DEFAULT '' NOT NULL, `status` integer DEFAULT '0' NOT NULL, PRIMARY KEY (itemid)) ENGINE=InnoDB DEFAULT CHARSET=utf8mb3
CREATE TABLE `history` (`itemid` bigint unsigned NOT NULL, `clock` integer DEFAULT '0' NOT NULL, `value` double(16,4) DEFAULT '0.0000' NOT NULL, `ns` integer DEFAULT '0' NOT NULL) ENGINE=InnoDB
CREATE INDEX `history_1` ON `history` (`itemid`,`clock`)
INSERT INTO `dbversion` VALUES ('5000000', '5000000')
INSERT INTO `items` SELECT n, CONCAT('item ', n), 0 FROM seq WHERE n % 10 = 0
INSERT INTO `history` SELECT n % 100, 1700000000 + n, n / 7, n FROM seq
-- writes
insert ignore into history (itemid,clock,ns,value) values (@n,unix_timestamp(),@n,1.5)
update items set status=1-status where itemid=@n0
-- migration
alter table `dbversion` add `dbversionid` bigint unsigned not null
update dbversion set dbversionid=1
alter table `dbversion` add primary key (dbversionid)
ALTER TABLE `items` CONVERT TO CHARACTER SET utf8mb4 COLLATE utf8mb4_bin
alter table `items` add `uuid` varchar(32) default '' not null
create table changelog (changelogid bigint unsigned not null auto_increment, object integer default '0' not null, objectid bigint unsigned not null, operation integer default '0' not null, clock integer default '0' not null, primary key (changelogid)) engine=innodb
create index changelog_1 on changelog (clock)
create trigger items_insert after insert on items for each row insert into changelog (object,objectid,operation,clock) values (3,new.itemid,1,unix_timestamp())
create trigger items_update after update on items for each row insert into changelog (object,objectid,operation,clock) values (3,old.itemid,2,unix_timestamp())
update items set uuid=left(sha2(itemid, 256), 32) where itemid < 1000
ALTER TABLE history MODIFY value DOUBLE PRECISION DEFAULT '0.0000' NOT NULL
RENAME TABLE history TO history_old
CREATE TABLE `history` (`itemid` bigint unsigned NOT NULL, `clock` integer DEFAULT '0' NOT NULL, `value` DOUBLE PRECISION DEFAULT '0.0000' NOT NULL, `ns` integer DEFAULT '0' NOT NULL, PRIMARY KEY (itemid,clock,ns)) ENGINE=InnoDB
INSERT IGNORE INTO history SELECT * FROM history_old
DROP TABLE history_old
update dbversion set mandatory=7000000,optional=7000000
