-- before
CREATE TABLE `_prisma_migrations` (`id` VARCHAR(36) PRIMARY KEY NOT NULL, `checksum` VARCHAR(64) NOT NULL, `finished_at` DATETIME(3), `migration_name` VARCHAR(255) NOT NULL, `started_at` DATETIME(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), `applied_steps_count` INTEGER UNSIGNED NOT NULL DEFAULT 0) DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci
CREATE TABLE `User` (`id` INTEGER NOT NULL AUTO_INCREMENT, `email` VARCHAR(191) NOT NULL, `visits` INTEGER NOT NULL DEFAULT 0, PRIMARY KEY (`id`)) DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci
CREATE TABLE `Post` (`id` INTEGER NOT NULL AUTO_INCREMENT, `title` VARCHAR(191) NOT NULL, `authorId` INTEGER NOT NULL, PRIMARY KEY (`id`)) DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci
CREATE TABLE `Like` (`userId` INTEGER NOT NULL, `postId` INTEGER NOT NULL, PRIMARY KEY (`userId`, `postId`)) DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci
ALTER TABLE `Post` ADD CONSTRAINT `Post_authorId_fkey` FOREIGN KEY (`authorId`) REFERENCES `User`(`id`) ON DELETE RESTRICT ON UPDATE CASCADE
INSERT INTO `User` (`id`, `email`) SELECT n, CONCAT('u', n, '@example.com') FROM seq
INSERT INTO `Post` SELECT n, CONCAT('post ', n), n FROM seq WHERE n % 4 = 0
INSERT INTO `Like` SELECT n, n FROM seq WHERE n % 4 = 0
-- writes
UPDATE `User` SET `visits` = `visits` + 1 WHERE `id` = @n
INSERT INTO `Post` (`title`, `authorId`) VALUES ('new', @n)
INSERT IGNORE INTO `Like` (`userId`, `postId`) VALUES (@n, 4)
-- migration
SELECT GET_LOCK('prisma_migrate', 10)
INSERT INTO `_prisma_migrations` (`id`, `checksum`, `migration_name`) VALUES ('5d1c0a52-0000-4000-8000-000000000001', 'c0ffee', '20270101000000_widen_ids')
ALTER TABLE `Post` DROP FOREIGN KEY `Post_authorId_fkey`
ALTER TABLE `User` DROP PRIMARY KEY, ADD COLUMN `createdAt` DATETIME(3) NOT NULL DEFAULT CURRENT_TIMESTAMP(3), ADD COLUMN `role` ENUM('USER', 'ADMIN') NOT NULL DEFAULT 'USER', MODIFY `id` BIGINT NOT NULL AUTO_INCREMENT, ADD PRIMARY KEY (`id`)
ALTER TABLE `Post` ADD COLUMN `meta` JSON NULL, MODIFY `authorId` BIGINT NOT NULL
ALTER TABLE `Like` DROP PRIMARY KEY, ADD COLUMN `id` INTEGER NOT NULL AUTO_INCREMENT, ADD PRIMARY KEY (`id`)
CREATE TABLE `Tag` (`name` VARCHAR(191) NOT NULL, UNIQUE INDEX `Tag_name_key`(`name`)) DEFAULT CHARACTER SET utf8mb4 COLLATE utf8mb4_unicode_ci
ALTER TABLE `Tag` ADD COLUMN `id` INTEGER NOT NULL AUTO_INCREMENT, ADD PRIMARY KEY (`id`)
CREATE UNIQUE INDEX `User_email_key` ON `User`(`email`)
ALTER TABLE `Post` ADD CONSTRAINT `Post_authorId_fkey` FOREIGN KEY (`authorId`) REFERENCES `User`(`id`) ON DELETE CASCADE ON UPDATE CASCADE
UPDATE `_prisma_migrations` SET `finished_at` = NOW(3), `applied_steps_count` = `applied_steps_count` + 1
SELECT RELEASE_LOCK('prisma_migrate')
