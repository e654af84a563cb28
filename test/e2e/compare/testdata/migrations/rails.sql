-- before
CREATE TABLE `schema_migrations` (`version` varchar(255) NOT NULL PRIMARY KEY)
CREATE TABLE `products` (`id` int NOT NULL AUTO_INCREMENT PRIMARY KEY, `title` varchar(255), `stock` int DEFAULT 0 NOT NULL, `price` int)
CREATE TABLE `categories_products` (`category_id` bigint NOT NULL, `product_id` bigint NOT NULL, PRIMARY KEY (`category_id`, `product_id`), INDEX `index_categories_products_on_product_id` (`product_id`))
INSERT INTO `products` SELECT n, CONCAT('product ', n), 9, n % 100 FROM seq
INSERT INTO `categories_products` SELECT n % 7, n FROM seq
-- writes
UPDATE `products` SET `stock` = `stock` + 1 WHERE `id` = @n
INSERT IGNORE INTO `categories_products` (`category_id`, `product_id`) VALUES (9, @n)
-- migration
SET NAMES utf8mb4, @@SESSION.sql_mode = CONCAT(CONCAT(@@sql_mode, ',STRICT_ALL_TABLES'), ',NO_AUTO_VALUE_ON_ZERO'), @@SESSION.wait_timeout = 2147483
SELECT GET_LOCK('4711', 0)
ALTER TABLE `products` CHANGE `id` `id` bigint NOT NULL AUTO_INCREMENT
ALTER TABLE `products` ADD `created_at` datetime(6) DEFAULT CURRENT_TIMESTAMP(6) NOT NULL, ADD `updated_at` datetime(6) DEFAULT CURRENT_TIMESTAMP(6) NOT NULL
ALTER TABLE `products` RENAME COLUMN `title` TO `name`
UPDATE `products` SET `price` = 0 WHERE `price` IS NULL
ALTER TABLE `products` CHANGE `price` `price` decimal(10,2) DEFAULT 0 NOT NULL
CREATE INDEX `index_products_on_name` ON `products` (`name`)
INSERT INTO `schema_migrations` (`version`) VALUES ('20270101000001')
ALTER TABLE `categories_products` DROP PRIMARY KEY, ADD `id` bigint NOT NULL AUTO_INCREMENT PRIMARY KEY
ALTER TABLE `categories_products` ADD CONSTRAINT `fk_rails_e4399b1b4f` FOREIGN KEY (`product_id`) REFERENCES `products` (`id`) ON DELETE CASCADE
CREATE TABLE `reviews` (`id` bigint NOT NULL AUTO_INCREMENT PRIMARY KEY, `body` text, `created_at` datetime(6) NOT NULL)
RENAME TABLE `reviews` TO `ratings`
INSERT INTO `schema_migrations` (`version`) VALUES ('20270101000002')
SELECT RELEASE_LOCK('4711')
