create table orders (n integer);
