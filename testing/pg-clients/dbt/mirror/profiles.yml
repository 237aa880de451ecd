reports:
  target: test
  outputs:
    test:
      type: postgres
      host: 127.0.0.1
      port: "{{ env_var('PGPORT') | int }}"
      user: analyst
      password: ""
      dbname: postgres
      schema: analytics
