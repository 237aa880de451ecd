# libpq's environment variables name the server and the role.
test:
  adapter: postgresql
  encoding: unicode
  database: shop_test
