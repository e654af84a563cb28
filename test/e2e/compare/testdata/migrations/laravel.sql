-- before
create table `migrations` (`id` int unsigned not null auto_increment primary key, `migration` varchar(255) not null, `batch` int not null) default character set utf8mb4 collate 'utf8mb4_unicode_ci'
create table `orders` (`id` int unsigned not null auto_increment primary key, `total` int not null, `note` varchar(100) null) default character set utf8mb4 collate 'utf8mb4_unicode_ci'
create table `order_tag` (`order_id` bigint unsigned not null, `tag_id` bigint unsigned not null, primary key (`order_id`, `tag_id`)) default character set utf8mb4 collate 'utf8mb4_unicode_ci'
create table `password_resets` (`email` varchar(255) not null, `token` varchar(255) not null) default character set utf8mb4 collate 'utf8mb4_unicode_ci'
insert into `orders` select n, n % 1000, null from seq
insert into `order_tag` select n, n % 5 from seq where n % 2 = 0
insert into `password_resets` select concat('u', n, '@example.com'), sha2(n, 256) from seq where n <= 100
-- writes
update `orders` set `total` = `total` + 1 where `id` = @n
insert into `orders` (`total`) values (@n)
insert ignore into `order_tag` (`order_id`, `tag_id`) values (@n, 7)
-- migration
alter table `orders` modify `id` bigint unsigned not null auto_increment
alter table `orders` add `uuid` char(36) null after `id`
update `orders` set `uuid` = UUID() where `uuid` is null
alter table `orders` add unique `orders_uuid_unique`(`uuid`)
alter table `orders` add `created_at` timestamp not null default CURRENT_TIMESTAMP, add `updated_at` timestamp not null default CURRENT_TIMESTAMP on update CURRENT_TIMESTAMP, add `deleted_at` timestamp null
alter table `orders` drop `note`
insert into `migrations` (`migration`, `batch`) values ('2027_01_01_000000_change_orders_table', 2)
alter table `order_tag` drop primary key, add `id` bigint unsigned not null auto_increment primary key first
alter table `order_tag` add constraint `order_tag_order_id_foreign` foreign key (`order_id`) references `orders` (`id`) on delete cascade
rename table `password_resets` to `password_reset_tokens`
alter table `password_reset_tokens` add primary key (`email`)
insert into `migrations` (`migration`, `batch`) values ('2027_01_01_000001_add_keys', 2)
