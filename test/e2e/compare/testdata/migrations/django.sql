-- before
CREATE TABLE `django_migrations` (`id` bigint AUTO_INCREMENT NOT NULL PRIMARY KEY, `app` varchar(255) NOT NULL, `name` varchar(255) NOT NULL, `applied` datetime(6) NOT NULL)
CREATE TABLE `polls_question` (`id` integer AUTO_INCREMENT NOT NULL PRIMARY KEY, `text` varchar(200) NOT NULL)
CREATE TABLE `polls_choice` (`id` integer AUTO_INCREMENT NOT NULL PRIMARY KEY, `votes` integer NOT NULL, `question_id` integer NOT NULL)
CREATE TABLE `polls_voter` (`code` varchar(20) NOT NULL PRIMARY KEY, `seen` integer NOT NULL)
ALTER TABLE `polls_choice` ADD CONSTRAINT `polls_choice_question_id_c5b4b260_fk` FOREIGN KEY (`question_id`) REFERENCES `polls_question` (`id`)
INSERT INTO `polls_question` SELECT n, CONCAT('question ', n) FROM seq WHERE n <= 100
INSERT INTO `polls_choice` SELECT n, 0, 1 + n % 100 FROM seq
INSERT INTO `polls_voter` SELECT CONCAT('v', n), 0 FROM seq WHERE n % 2 = 0
-- writes
UPDATE `polls_choice` SET `votes` = (`polls_choice`.`votes` + 1) WHERE `polls_choice`.`id` = @n
UPDATE `polls_voter` SET `seen` = `seen` + 1 WHERE `code` = 'v@n'
-- migration
SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED
ALTER TABLE `polls_choice` MODIFY `id` bigint AUTO_INCREMENT NOT NULL
ALTER TABLE `polls_choice` DROP FOREIGN KEY `polls_choice_question_id_c5b4b260_fk`
ALTER TABLE `polls_question` MODIFY `id` bigint AUTO_INCREMENT NOT NULL
ALTER TABLE `polls_choice` MODIFY `question_id` bigint NOT NULL
ALTER TABLE `polls_choice` ADD CONSTRAINT `polls_choice_question_id_c5b4b260_fk` FOREIGN KEY (`question_id`) REFERENCES `polls_question` (`id`)
INSERT INTO `django_migrations` (`app`, `name`, `applied`) VALUES ('polls', '0002_big_auto_field', '2027-01-01 00:00:00.000001')
ALTER TABLE `polls_choice` ADD COLUMN `created` datetime(6) DEFAULT '2027-01-01 00:00:00.000002' NOT NULL
ALTER TABLE `polls_choice` ALTER COLUMN `created` DROP DEFAULT
ALTER TABLE `polls_question` ADD COLUMN `changed` datetime(6) DEFAULT (CURRENT_TIMESTAMP(6)) NOT NULL
ALTER TABLE `polls_question` ADD COLUMN `rank` integer UNSIGNED DEFAULT 0 NOT NULL CHECK (`rank` >= 0)
ALTER TABLE `polls_voter` ADD CONSTRAINT `polls_voter_code_4f1f3c9a_uniq` UNIQUE (`code`)
ALTER TABLE `polls_voter` DROP PRIMARY KEY
ALTER TABLE `polls_voter` ADD COLUMN `id` bigint AUTO_INCREMENT NOT NULL PRIMARY KEY
CREATE INDEX `polls_choice_created_9c1e7d22` ON `polls_choice` (`created`)
INSERT INTO `django_migrations` (`app`, `name`, `applied`) VALUES ('polls', '0003_voter_id', '2027-01-01 00:00:00.000003')
